// Prints the CPU time per submission in µs.
// Usage: node submitter.js CONNECTION_FILE plain|prepared CALLERS EACH PAYLOAD
const { randomBytes } = require('node:crypto');
const { Client, loadTransaction, saveTransaction } = require('../../../clients/node');

const [file = '', mode, ...numbers] = process.argv.slice(2);
const [callers = 0, each = 0, payload = 0] = numbers.map(Number);
const client = new Client(file);

async function submit() {
  for (let count = 0; count < each; count++) {
    const data = randomBytes(payload);
    await client.submit(mode === 'prepared' ? loadTransaction(saveTransaction(await client.prepare(data))) : data);
  }
}

async function main() {
  await client.submit('first');
  const before = process.cpuUsage();
  await Promise.all(Array.from({ length: callers }, submit));
  const { user, system } = process.cpuUsage(before);
  console.log((user + system) / (callers * each));
  client.close();
}

main();
