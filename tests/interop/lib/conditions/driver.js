'use strict';
// driver.js ROLE CONNECTION-FILE : does the same as driver.py.

const { createInterface } = require('node:readline');
const {
  Client,
  Cursor,
  PositionLostError,
  RefusedError,
  UnknownOutcomeError,
  loadTransaction,
  saveTransaction,
} = require('ordain-client');

async function resubmit(client, saved) {
  try {
    const { block, index } = await client.submitWithReceipt(loadTransaction(saved));
    return `ordered ${block} ${index}`;
  } catch (error) {
    if (error instanceof RefusedError) return `refused: ${error.message}`;
    if (error instanceof UnknownOutcomeError) return `unknown: ${error.message}`;
    throw error;
  }
}

async function nextPosition(client, position) {
  try {
    for await (const transaction of client.follow(position)) return transaction.position;
  } catch (error) {
    if (error instanceof PositionLostError) return 'lost';
    throw error;
  }
}

async function advance(client, cursor) {
  for await (const transaction of client.follow(cursor)) {
    cursor.save(transaction);
    return transaction.position;
  }
}

async function handle(client, role, line) {
  if (role === 'next') return nextPosition(client, line);
  if (role === 'cursor') return advance(client, new Cursor(line));
  if (role === 'prepare') return saveTransaction(await client.prepare(line)).toString('hex');
  if (role === 'resubmit') return resubmit(client, Buffer.from(line, 'hex'));
  if (line !== 'abandoned') return client.submit(line);
  const signal = AbortSignal.timeout(1000);
  return client.submit(line, { signal }).catch((error) => (signal.aborted ? 'cancelled' : Promise.reject(error)));
}

async function main([role, connectionFile]) {
  const client = new Client(connectionFile);
  if (role === 'follow') {
    for await (const { txId } of client.follow(0, { dropRepeats: false })) console.log(txId);
  } else {
    for await (const line of createInterface(process.stdin)) console.log(await handle(client, role, line));
  }
}

main(process.argv.slice(2));
