'use strict';
// clients.js CONNECTION-FILE COUNT : does the same as clients.py.

const { Client } = require('ordain-client');

async function submitAll(client, signed) {
  let count = 0;
  const submitNext = async () => {
    for (let transaction = signed.shift(); transaction; transaction = signed.shift()) {
      await client.submit(transaction);
      count += 1;
    }
  };
  await Promise.all(Array.from({ length: 8 }, submitNext));
  return count;
}

async function main([connectionFile, count]) {
  const client = new Client(connectionFile);
  const signed = await Promise.all(Array.from({ length: Number(count) }, (_, at) => client.prepare(`node-${at}`)));
  for (const { txId, data } of signed) console.log(`signed ${txId} ${data}`);
  const [first] = signed;
  const expected = new Set(signed.map(({ txId }) => txId));
  const submissions = submitAll(client, signed);
  for await (const committed of client.follow()) {
    if (expected.delete(committed.txId)) console.log(`committed ${committed.data}`);
    if (!expected.size) break;
  }
  console.log(`submitted ${await submissions}`);
  await client.submit(first); // once more, which must change nothing
  client.close();
}

main(process.argv.slice(2));
