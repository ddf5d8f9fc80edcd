// Follows a channel on many connections without verifying its blocks, and prints a line when all of them have received
// the first block and the last one. Usage: node readers.js CONNECTION_FILE READERS LAST_BLOCK
const { readConnectionFile } = require('../../../clients/node/lib/connection-file.js');
const { Orderer, seek } = require('../../../clients/node/lib/orderer.js');

const TIMEOUT = 600_000;
const [path = '', count, last] = process.argv.slice(2);
const file = readConnectionFile(path);

/** @param {AsyncGenerator<unknown, void>} blocks */
async function readToEnd(blocks) {
  while (!(await blocks.next()).done);
}

async function main() {
  const streams = [];
  while (streams.length < Number(count)) {
    const orderer = new Orderer(file.addresses[0] ?? '', file);
    const blocks = orderer.deliver(seek(file.signer, 0, Number(last), false), TIMEOUT);
    await blocks.next();
    streams.push(readToEnd(blocks));
  }
  console.log('connected');
  await Promise.all(streams);
  console.log('finished');
}

main();
