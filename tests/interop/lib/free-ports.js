'use strict';
// Prints the requested number of free loopback ports. All stay bound until the last is found, so that they differ.

const { randomInt } = require('node:crypto');
const net = require('node:net');

/** Below the quickstart's ports and the ephemeral range, which any connection may use while a node is not listening. */
const RANGE = [10_000, 17_900];

function listen() {
  return new Promise((resolve, reject) => {
    const server = net.createServer();
    server.on('error', (error) => (error.code === 'EADDRINUSE' ? resolve(listen()) : reject(error)));
    server.listen(randomInt(...RANGE), '127.0.0.1', () => resolve(server));
  });
}

async function main(count) {
  const servers = await Promise.all(Array.from({ length: count }, listen));
  console.log(servers.map((server) => server.address().port).join(' '));
  servers.forEach((server) => server.close());
}

main(Number(process.argv[2]));
