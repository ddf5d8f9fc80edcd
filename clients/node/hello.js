'use strict';
// Submits a transaction, and prints the transactions of the channel up to this one.

const { Client, Cursor } = require('ordain-client');

async function main([connectionFile, text = 'hello']) {
  if (!connectionFile) throw new Error('usage: hello.js CONNECTION-FILE [TEXT]');
  const client = new Client(connectionFile);
  const txId = await client.submit(text);
  console.log(`submitted ${txId}`);

  // Stores the last printed transaction, so that the next run resumes after it.
  const cursor = new Cursor(connectionFile.replace(/(\.[^./\\]*)?$/, '.cursor'));
  for await (const committed of client.follow(cursor)) {
    console.log(`block ${committed.block}: ${committed.data}`);
    cursor.save(committed);
    if (committed.txId === txId) break;
  }
  client.close();
}

main(process.argv.slice(2));
