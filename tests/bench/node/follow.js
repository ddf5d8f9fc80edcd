// Reads the first transactions of a channel with the Node.js package. Usage: node follow.js CONNECTION_FILE COUNT
const { Client } = require('../../../clients/node');

const [file = '', count] = process.argv.slice(2);

async function main() {
  const client = new Client(file);
  const transactions = client.follow(0);
  for (let read = 0; read < Number(count); read++) await transactions.next();
  client.close();
}

main();
