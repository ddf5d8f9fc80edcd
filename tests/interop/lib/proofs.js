'use strict';
// proofs.js FUNCTION : runs the calls of proofs.py with clients/node. Reads their arguments, and prints their results.

const { json } = require('node:stream/consumers');
const { InvalidProofError, verifyProof } = require('../../../clients/node/lib/index.js');
const { Message } = require('../../../clients/node/lib/messages.js');
const { Update } = require('../../../clients/node/lib/policy.js');

function proven(proof, genesis) {
  try {
    const { data, signer, orderers, ...rest } = verifyProof(proof, genesis);
    const snakeCase = ([name, value]) => [name.replace(/[A-Z]/g, '_$&').toLowerCase(), value];
    return {
      ...Object.fromEntries(Object.entries(rest).map(snakeCase)),
      data: data.toString('hex'),
      signer: signer.mspId,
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
  return new Update(payload.message(2), new Message(old).message(2)).produces(channel, new Message(result).message(2));
}

const run = { proven, produces }[process.argv[2]];
json(process.stdin).then((calls) => {
  console.log(JSON.stringify(calls.map((call) => run(...call.map((argument) => Buffer.from(argument, 'hex'))))));
});
