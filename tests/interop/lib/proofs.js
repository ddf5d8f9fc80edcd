'use strict';
// proofs.js FUNCTION : runs the calls of proofs.py with clients/node. Reads their arguments, and prints their results.

const { json } = require('node:stream/consumers');
const { InvalidProofError, verifyProof } = require('../../../clients/node/lib/index.js');
const { subject } = require('../../../clients/node/lib/certificate.js');
const { ChannelConfig } = require('../../../clients/node/lib/config.js');
const { Block, Message } = require('../../../clients/node/lib/messages.js');
const { Organisations } = require('../../../clients/node/lib/msp.js');
const { Update } = require('../../../clients/node/lib/policy.js');
const { transactions } = require('../../../clients/node/lib/transaction.js');

function proven(proof, genesis, configHash, requireBft) {
  try {
    const options = { configHash, requireBft: requireBft !== undefined };
    const { data, signer, orderers, time, orderedNoLaterThan, ...rest } = verifyProof(proof, genesis, options);
    const snakeCase = ([name, value]) => [name.replace(/[A-Z]/g, '_$&').toLowerCase(), value];
    return {
      ...Object.fromEntries(Object.entries(rest).map(snakeCase)),
      data: data.toString('hex'),
      signer: signer.mspId,
      time: time ? Math.floor(time / 1000) : null,
      ordered_no_later_than: orderedNoLaterThan?.getTime() ?? null,
      orderers: orderers.map(({ mspId }) => mspId),
    };
  } catch (error) {
    if (error instanceof InvalidProofError) return null;
    throw error;
  }
}

function produces(update, old, result) {
  const payload = new Message(update).message(1);
  const channel = payload.message(1).message(1).bytes(4).toString();
  const root = new Message(old).message(2);
  return new Update(payload.message(2), root, new Organisations(root)).produces(
    channel,
    new Message(result).message(2),
  );
}

function signer(envelope, genesis) {
  const { channel, organisations } = new ChannelConfig(new Block(genesis));
  const [found] = transactions(channel, Object.assign(new Block(genesis), { entries: [envelope] }), organisations);
  return found?.mspId ? [found.mspId, found.signer.split(',')[0]] : null;
}

const run = { proven, produces, signer, subject }[process.argv[2]];
json(process.stdin).then((calls) => {
  console.log(JSON.stringify(calls.map((call) => run(...call.map((argument) => Buffer.from(argument, 'hex'))))));
});
