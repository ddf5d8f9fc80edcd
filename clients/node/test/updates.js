'use strict';
// Builds config updates, and the config blocks that result from them.

const { join } = require('node:path');
const { HeaderType, Message, encode } = require('../lib/messages.js');
const { GROUPS, POLICIES, VALUES, messages } = require('../lib/msp.js');
const { readIdentity } = require('../lib/signer.js');
const { ORDERERS, signature } = require('./fixtures.js');

const CONFIG_UPDATE = 2;
const ORDERER_ADMIN = readIdentity('OrdererMSP', join(ORDERERS, 'users/Admin@ord.vec.test/msp'));

function adminFolder(organisation) {
  const domain = `org${organisation}.vec.test`;
  return join(ORDERERS, `../../peerOrganizations/${domain}/users/Admin@${domain}/msp`);
}

function admin(organisation, claimed = `Org${organisation}MSP`) {
  return readIdentity(claimed, adminFolder(organisation));
}

/** Changes the element of this kind at a path below a group. A change maps an encoded element to its new encoding. */
function at(path, change, kind = VALUES) {
  const [name, ...rest] = path.split('/');
  const [field, inner] = rest.length ? [GROUPS, at(rest.join('/'), change, kind)] : [kind, change];
  return (content) => {
    const group = new Message(content);
    const entries = [GROUPS, VALUES, POLICIES].flatMap((one) =>
      messages(group, one).map((entry) => {
        const element = one === field && entry.bytes(1).toString() === name ? inner(entry.bytes(2)) : entry.bytes(2);
        return encode({ [one]: encode({ 1: entry.bytes(1), 2: element }) });
      }),
    );
    return Buffer.concat([encode({ 1: group.number(1), 5: group.bytes(5) }), ...entries]);
  };
}

/** Changes the content of a value or policy, and increments its version. */
function rewritten(change = (content) => content) {
  return (content) => {
    const element = new Message(content);
    return encode({ 1: element.number(1) + 1, 2: change(element.bytes(2)), 3: element.bytes(3) });
  };
}

function signedBy(mspId, role) {
  const policy = encode({ 1: 1, 2: encode({ 2: encode({ 1: 0 }), 3: encode({ 2: encode({ 1: mspId, 2: role }) }) }) });
  return rewritten(() => policy);
}

const BATCH_SIZE = at('Orderer/BatchSize', rewritten());
/** No orderer satisfies the new policy. */
const CLOSE = at('Orderer/BlockValidation', signedBy('Org1MSP', 0), POLICIES);
const NODES_ONLY = at('Orderer/OrdererOrg/Writers', signedBy('OrdererMSP', 4), POLICIES);

function envelope(kind, channel, data) {
  return encode({ 1: encode({ 1: encode({ 1: encode({ 1: kind, 4: channel }) }), 2: data }), 2: 'signature' });
}

/** The entry with a `common.Config`, and the envelope of its update. */
function configEntry(channel, config, update) {
  return envelope(HeaderType.CONFIG, channel, encode({ 1: config, 2: update }));
}

/** The entry of the config block that follows `previous`. */
function updated(previous, change, authors = [ORDERER_ADMIN]) {
  const [channel, config] = [previous.channel(), new Message(previous.entries[0]).message(1).message(2).message(1)];
  const root = change(config.bytes(2));
  const update = encode({ 1: channel, 2: config.bytes(2), 3: root });
  const signatures = authors.map((author) => {
    const header = encode({ 1: author.creator });
    return encode({ 2: encode({ 1: header, 2: signature(author, Buffer.concat([header, update])) }) });
  });
  const signed = envelope(CONFIG_UPDATE, channel, Buffer.concat([encode({ 1: update }), ...signatures]));
  return configEntry(channel, encode({ 1: config.number(1) + 1, 2: root }), signed);
}

module.exports = { BATCH_SIZE, CLOSE, NODES_ONLY, admin, adminFolder, at, configEntry, rewritten, updated };
