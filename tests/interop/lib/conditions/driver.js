'use strict';
// driver.js submit|follow CONNECTION-FILE : submits each input line, or follows the channel, and prints the IDs.

const { createInterface } = require('node:readline');
const { Client } = require('ordain-client');

async function main([role, connectionFile]) {
  const client = new Client(connectionFile);
  if (role === 'submit') {
    for await (const line of createInterface(process.stdin)) console.log(await client.submit(line));
  } else {
    for await (const { txId } of client.follow()) console.log(txId);
  }
}

main(process.argv.slice(2));
