// The mock server's channel. Every response is derived from the block number.
import { createHash } from 'node:crypto';

/** @typedef {import('../src/api').BlockSummary} BlockSummary */

/** Names that would execute if the page treated them as markup. */
export const HOSTILE = '<img src=x onerror="window.broken=1"><script>window.broken=1</script>';

/** A payload that `JSON.parse` would alter, with a zero-width space. */
export const SIGNED = '{"to":"alice", "id":9007199254740993,"price":1.10,"note":"a\u200b, {b}","to":"bob","tags":[]}';

/** Blocks with special envelopes. */
export const BLOCKS = { agent: 4706, message: 4707, large: 4708 };

const BEGAN = Date.parse('2026-12-24T09:00:00Z');
const CONFIG_BLOCKS = [0, 3, 4200, 4705];
const ORGANIZATIONS = ['GrowerMSP', 'ShipperMSP', 'RetailMSP'];
const ADMINISTRATORS = `an administrator from each of any 2 of: ${ORGANIZATIONS.join(', ')}`;
const CALLS = [
  { function: 'TransferAsset', arguments: ['crate-7731', 'ShipperMSP'] },
  { function: 'CreateAsset', arguments: ['crate-7802', 'pears', '48', 'GrowerMSP'] },
  { function: 'RecordTemperature', arguments: ['crate-7731', '3.8'] },
];

/** @template T @param {T[]} items @param {number} index @returns {T} */
const pick = (items, index) => /** @type {T} */ (items[index % items.length]);

/** @param {string} text */
export const sha256 = text => createHash('sha256').update(text).digest('hex');

/** @param {number} number */
const time = number => new Date(BEGAN + number * 2100).toISOString();

/** @param {string} text @returns {import('../src/api').Text} */
const text = text => ({ kind: 'text', text, bytes: Buffer.byteLength(text) });

/** @param {number} number @returns {BlockSummary} */
export function summary(number) {
  const isConfig = CONFIG_BLOCKS.includes(number);
  const envelopes = isConfig ? 1 : number === 4711 ? 1200 : 1 + ((number * 7) % 23);
  return {
    number,
    time: number === 0 ? null : time(number),
    bytes: envelopes * 3870 + (number % 97) * 11,
    envelopes,
    hash: sha256(`block ${number}`),
    previousHash: number === 0 ? '' : sha256(`block ${number - 1}`),
    dataHash: sha256(`data ${number}`),
    types: isConfig
      ? { config: 1 }
      : number % 50 === 8
        ? { transaction: envelopes, message: 2 }
        : { transaction: envelopes },
    isConfig,
  };
}

/** @param {number} number @param {boolean} peer @returns {import('../src/api').Block} */
export function block(number, peer) {
  const { envelopes } = summary(number);
  return {
    ...summary(number),
    link:
      number === 4000
        ? { ok: false, text: 'Previous hash does not match block 3999.' }
        : { ok: true, text: number ? `Previous hash matches block ${number - 1}.` : 'This is the genesis block.' },
    data: { ok: true, text: 'Data hash matches.' },
    orderedAt: '2026-03-04T05:06:07.000Z',
    signed: { ok: true, text: 'Signatures satisfy the policy of config block 4705.' },
    configChange: changes.find(change => change.block === number) ?? null,
    signatures: [{ mspId: 'OrdererMSP', subject: 'CN=orderer2.example.com,OU=orderer', consenter: 2 }],
    items: items(number, 0, peer),
    more: envelopes > 200,
  };
}

/** @param {number} number @param {number} from @param {boolean} peer */
export const items = (number, from, peer) =>
  Array.from({ length: Math.min(200, summary(number).envelopes - from) }, (_, index) =>
    item(number, from + index, peer),
  );

/** @param {number} number @param {number} index @param {boolean} peer @returns {import('../src/api').EnvelopeSummary} */
export function item(number, index, peer) {
  const { isConfig } = summary(number);
  const hostile = number === 4709;
  const isFabric = !isConfig && !Object.values(BLOCKS).includes(number);
  const call = pick(CALLS, number + index);
  const organization = hostile ? HOSTILE : pick(ORGANIZATIONS, number + index);
  return {
    index,
    bytes: number === BLOCKS.large && index === 0 ? 12_000_000 : 3870 + ((index * 61) % 400),
    txId: sha256(`transaction ${number} ${index}`),
    type: isConfig ? 'config' : 'transaction',
    mspId: isConfig ? 'OrdererMSP' : organization,
    creator: hostile ? `CN=${HOSTILE}` : `CN=User1@${organization.slice(0, -3).toLowerCase()}.example.com,OU=client`,
    updateSigners: isConfig ? [{ mspId: 'GrowerMSP', subject: 'CN=Admin@grower.example.com,OU=admin' }] : [],
    time: time(number),
    chaincode: !isFabric ? null : hostile ? HOSTILE : 'coldchain',
    function: isFabric ? call.function : null,
    action: number === BLOCKS.agent ? 'asset transfer' : null,
    preview: isFabric ? call.arguments.join(', ') : number === BLOCKS.agent ? 'amount 250, asset eur' : SIGNED,
    previewIsJson: !isFabric && number !== BLOCKS.agent,
    verdict: !peer
      ? { kind: 'ordered' }
      : index === 1
        ? { kind: 'invalid', code: 'MVCC_READ_CONFLICT' }
        : { kind: 'valid' },
  };
}

/** @param {number} number @param {number} index @param {boolean} peer @returns {import('../src/api').Envelope} */
export function envelope(number, index, peer) {
  const summary = item(number, index, peer);
  return {
    ...summary,
    block: number,
    signature: { ok: true, text: 'Signed by the creator.' },
    headerTxId: null,
    agent: summary.action ? transfer : null,
    transaction: summary.chaincode === null ? null : transaction(number, index, summary.chaincode),
    payload:
      summary.bytes > 256 * 1024
        ? { kind: 'large', bytes: summary.bytes }
        : { kind: 'json', text: SIGNED, message: null },
  };
}

/** @param {number} number */
export const payload = number =>
  number === BLOCKS.large ? Buffer.alloc(40_000, Buffer.from([0x61, 0xff])) : Buffer.from(SIGNED);

/** @type {import('../src/api').AgentMessage} */
const transfer = {
  module: 'asset',
  action: 'transfer',
  channelTag: sha256('block 0'),
  fields: [
    { name: 'to', value: sha256('account') },
    { name: 'asset', value: 'eur' },
    { name: 'amount', value: '18446744073709551615' },
  ],
  notShown: [],
};

/** @param {string} namespace @param {string} key @returns {import('../src/api').ScopedKey} */
const scoped = (namespace, key) => ({
  namespace,
  collection: null,
  key,
  keyKind: 'text',
  keyBytes: Buffer.byteLength(key),
});

/** @param {string} content @returns {import('../src/api').Text} */
const hash = content => ({ kind: 'hex', text: sha256(content), bytes: 32 });

/** @param {number} number @param {number} index @param {string} chaincode @returns {import('../src/api').FabricTransaction} */
function transaction(number, index, chaincode) {
  const call = pick(CALLS, number + index);
  const hostile = chaincode === HOSTILE;
  const key = hostile ? HOSTILE : 'crate-7731';
  const value = JSON.stringify({ id: key, goods: 'pears', owner: 'ShipperMSP', temperature: 3.8 });
  return {
    chaincode,
    version: '1.4',
    function: call.function,
    arguments: call.arguments.map(text),
    endorsers: ORGANIZATIONS.slice(0, 2).map(mspId => ({
      mspId,
      subject: `CN=peer0.${mspId.slice(0, -3).toLowerCase()}.example.com,OU=peer`,
    })),
    reads: [{ ...scoped(chaincode, key), version: 'block 4688, transaction 3' }],
    writes: [
      { ...scoped(chaincode, key), deleted: false, purged: false, value: text(value) },
      { ...scoped(chaincode, '\0owner~lot\0mill\0lot7\0'), deleted: true, purged: false, value: text('') },
      {
        ...scoped(chaincode, 'seal'),
        deleted: false,
        purged: false,
        value: { kind: 'hex', text: '0a14be9f', bytes: 9000 },
      },
    ],
    rangeQueries: [{ namespace: chaincode, start: text('crate-1'), end: text('crate-9'), exhausted: true }],
    rangeReads: [{ ...scoped(chaincode, 'crate-2'), version: 'block 12, transaction 0' }],
    metadataWrites: [{ ...scoped(chaincode, key), name: 'VALIDATION_PARAMETER', value: hash('policy') }],
    collections: [{ namespace: chaincode, collection: 'agreedPrices', hash: hash('set') }],
    privateReads: [],
    privateWrites: [
      {
        namespace: chaincode,
        collection: 'agreedPrices',
        key: sha256('key'),
        keyKind: 'hex',
        keyBytes: 32,
        deleted: false,
        purged: false,
        value: hash('120'),
      },
    ],
    response: { status: 200, message: 'OK', payload: text('') },
    event: { name: call.function, payload: text('{"crate":"crate-7731"}') },
    notShown: ['800 writes'],
  };
}

/** @type {import('../src/api').ConfigView} */
export const config = {
  sequence: 3,
  block: 4705,
  consensus: 'etcdraft',
  organizations: [
    {
      mspId: 'OrdererMSP',
      group: 'orderer',
      certificatesEnd: '2036-12-21T09:00:00Z',
      endpoints: ['orderer1.example.com:7050'],
    },
    ...ORGANIZATIONS.map(mspId => ({
      mspId,
      group: /** @type {const} */ ('application'),
      certificatesEnd: '2036-12-21T09:00:00Z',
      endpoints: [`peer0.${mspId.slice(0, -3).toLowerCase()}.example.com:7051`],
    })),
  ],
  tasks: [
    { task: 'add or remove an organisation', policy: '/Channel/Application/Admins', sentence: ADMINISTRATORS },
    { task: 'change the consenters', policy: '/Channel/Orderer/Admins', sentence: 'an administrator of OrdererMSP' },
    {
      task: 'send transactions',
      policy: '/Channel/Writers',
      sentence: 'any member of GrowerMSP, ShipperMSP or RetailMSP',
    },
  ],
  policies: [
    { path: '/Channel/Application/Admins', sentence: ADMINISTRATORS },
    { path: '/Channel/Orderer/BlockValidation', sentence: 'any member of OrdererMSP' },
  ],
  consenters: [1, 2, 3].map(number => ({
    address: `orderer${number}.example.com:7050`,
    mspId: 'OrdererMSP',
    tlsEnds: '2027-12-24T09:00:00Z',
    identityEnds: '2027-12-24T09:00:00Z',
    daysLeft: number === 3 ? 12 : 365,
  })),
  batch: [
    { label: 'at most', value: '500 envelopes' },
    { label: 'after', value: '250 ms' },
  ],
  capabilities: ['V3_0'],
};

/** @param {string} mspId */
const administrator = mspId => ({
  mspId,
  subject: `CN=Admin@${mspId.slice(0, -3).toLowerCase()}.example.com,OU=admin`,
});

/** @type {import('../src/api').ConfigChange[]} */
export const changes = [
  {
    block: 4705,
    time: time(4705),
    signers: [administrator('OrdererMSP')],
    changes: ['/Channel/Orderer/BatchTimeout changed:\ntimeout 2s -> 250ms'],
  },
  {
    block: 4200,
    time: time(4200),
    signers: ['GrowerMSP', 'ShipperMSP'].map(administrator),
    changes: [
      '/Channel/Application/RetailMSP added',
      `/Channel/Application/RetailMSP/MSP added:\nMSP id RetailMSP\nroot CA ${sha256('CA')}`,
    ],
  },
  {
    block: 3,
    time: time(3),
    signers: [administrator('GrowerMSP')],
    changes: ['/Channel/Application/ShipperMSP added'],
  },
];

/** @type {import('../src/api').Explanation} */
export const explanation = {
  changes: ['/Channel/Application/BankMSP added', '/Channel/Application/BankMSP/MSP added: MSP id BankMSP'],
  signed: ['GrowerMSP, CN=Admin@grower.example.com'],
  missing: ['ShipperMSP.admin', 'RetailMSP.admin'],
  sentence: 'Must still be signed by an administrator of ShipperMSP or RetailMSP.',
  command: 'ordain config sign update.pb --sign-as ShipperMSP=MSP_DIR',
};

const health = {
  version: '0.2.0',
  disks: [{ purpose: 'ledger', freeBytes: 81e9, totalBytes: 250e9 }],
  certificates: [
    { purpose: 'General.LocalMSPDir', notAfter: '2027-12-24T09:00:00Z', daysLeft: 365 },
    { purpose: 'General.TLS.Certificate', notAfter: '2027-01-05T09:00:00Z', daysLeft: 12 },
  ],
};

/** @type {import('../src/api').ClusterView} */
export const cluster = {
  nodes: [
    {
      address: 'orderer1.example.com:7050',
      answers: true,
      height: 4712,
      role: 'follower',
      lag: 0,
      text: null,
      ...health,
    },
    {
      address: 'orderer2.example.com:7050',
      answers: true,
      height: 4712,
      role: 'leader',
      lag: 0,
      text: null,
      ...health,
    },
    {
      address: 'orderer3.example.com:7050',
      answers: false,
      height: 4630,
      role: null,
      lag: 82,
      text: 'connection refused',
      version: null,
      disks: [],
      certificates: [],
    },
  ],
  leader: 'orderer2.example.com:7050',
  rate: { perSecond: 412.3, blocks: 100 },
  findings: [
    {
      severity: 'error',
      text: 'orderer3.example.com:7050 does not respond: connection refused',
      next: 'start it, or check its log',
      cause: null,
    },
    {
      severity: 'warning',
      text: '2 of 3 consenters are reachable',
      next: 'repair the unavailable consenters',
      cause: 'orderer3.example.com:7050 does not respond: connection refused',
    },
    {
      severity: 'warning',
      text: 'The certificate of orderer3.example.com:7050 expires in 12 days.',
      next: 'ordain config rotate-consenter-cert orderer3.example.com:7050 --tls-cert NEW.pem',
      cause: null,
    },
  ],
  missingListeners: ['orderer3.example.com:7050: no operations listener is configured.'],
};
