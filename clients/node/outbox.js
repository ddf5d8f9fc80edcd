'use strict';
// Orders each file NAME.data of a directory exactly once, in the order of the names. Safe to kill and to run again.

const { randomUUID } = require('node:crypto');
const { existsSync } = require('node:fs');
const fs = require('node:fs/promises');
const { join } = require('node:path');
const { Client, RefusedError, loadTransaction, saveTransaction } = require('ordain-client');

async function sync(path, mode) {
  const file = await fs.open(path, mode);
  await file.sync().finally(() => file.close());
}

/** Creates a file atomically. If another process was faster, its file is kept. */
async function create(path, content) {
  const temporary = `${path}.${randomUUID()}.tmp`;
  await fs.writeFile(temporary, content);
  await sync(temporary, 'r+');
  await fs.link(temporary, path).catch((error) => error.code === 'EEXIST' || Promise.reject(error));
  await fs.unlink(temporary);
}

async function main([connectionFile, outbox]) {
  if (!outbox) throw new Error('usage: outbox.js CONNECTION-FILE DIRECTORY');
  const client = new Client(connectionFile);
  for (const name of (await fs.readdir(outbox)).filter((name) => name.endsWith('.data')).sort()) {
    const path = (kind) => join(outbox, name.replace(/data$/, kind));
    const [row, saved, done, refused] = ['data', 'tx', 'receipt', 'refused'].map(path);
    if (existsSync(done) || existsSync(refused)) continue;
    if (!existsSync(saved)) await create(saved, saveTransaction(await client.prepare(await fs.readFile(row))));
    // Only a transaction that survives a power failure may be submitted. Windows cannot sync a directory.
    await sync(outbox, 'r').catch((error) => ['EPERM', 'EISDIR'].includes(error.code) || Promise.reject(error));
    try {
      const receipt = await client.submitWithReceipt(loadTransaction(await fs.readFile(saved)));
      await create(done, `${receipt.block} ${receipt.index}\n`);
    } catch (error) {
      if (!(error instanceof RefusedError)) throw error; // ends the run, so that no later row overtakes this one
      await create(refused, `${error.message}\n`);
    }
  }
  client.close();
}

main(process.argv.slice(2));
