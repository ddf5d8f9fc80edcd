'use strict';
// Creates a channel for a single script: `ordain genesis` writes the genesis block, and curl joins the node.

const { execFileSync } = require('node:child_process');
const { join } = require('node:path');
const network = require('./network.js');

const folder = network.variable('INTEROP_FOLDER');
const ordain = network.variable('INTEROP_ORDAIN');

/** The curl arguments for a node's admin listener. */
function curlArguments() {
  const admin = join(network.orgs.OrdererMSP, 'users', 'Admin@example.com', 'tls');
  return [
    '--silent',
    '--show-error',
    '--fail-with-body',
    '--max-time',
    '20',
    '--cacert',
    join(admin, 'ca.crt'),
    '--cert',
    join(admin, 'client.crt'),
    '--key',
    join(admin, 'client.key'),
  ];
}

/** Creates the genesis block of `name` for a node and returns its path. Options go to `ordain genesis`. */
function genesis(node, name, ...options) {
  const block = join(folder, `${name}.block`);
  execFileSync(
    ordain,
    [
      'genesis',
      '--channel',
      name,
      '--crypto',
      network.variable('INTEROP_CRYPTO'),
      '--output',
      block,
      '--node',
      `${node.name}=${node.grpc}`,
      ...(options.includes('--batch-timeout') ? [] : ['--batch-timeout', '100ms']),
      ...options,
    ],
    { stdio: ['ignore', 'ignore', 'inherit'] },
  );
  return block;
}

/** Creates a channel, joins the node to it, and returns its name. */
function create(node, name, ...options) {
  const block = genesis(node, name, ...options);
  const url = `https://${node.admin}/participation/v1/channels`;
  execFileSync('curl', [...curlArguments(), '--form', `config-block=@${block}`, url], {
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  return name;
}

module.exports = { create, genesis };
