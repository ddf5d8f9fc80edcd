// Submits transactions at a fixed rate through a peer's gateway until SIGTERM, and prints a JSON line for each outcome.
// Usage: node application.js SETTINGS_FILE
const { createPrivateKey, randomUUID } = require('node:crypto');
const { readFileSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const grpc = require('@grpc/grpc-js');
const gateway = require('@hyperledger/fabric-gateway');

/**
 * @typedef {object} Settings
 * @property {string} address
 * @property {string} ca
 * @property {string} msp_id
 * @property {string} certificate
 * @property {string} key
 * @property {string} channel
 * @property {string} chaincode
 * @property {number} rate
 * @property {number} warm_up_seconds The rate rises for this long, so that cold code causes no backlog.
 */

/** @typedef {{ key: string, start: number, isSubmitted: boolean, error: string }} Transaction */

/** How long outstanding transactions may take after SIGTERM, in milliseconds. */
const DRAIN_TIME = 10_000;
const now = () => performance.timeOrigin + performance.now();

/** @param {Settings} settings */
function connect(settings) {
  const credentials = grpc.credentials.createSsl(readFileSync(settings.ca));
  const client = new grpc.Client(settings.address, credentials, { 'grpc.ssl_target_name_override': 'localhost' });
  const deadline = (/** @type {number} */ seconds) => () => ({ deadline: Date.now() + seconds * 1000 });
  const connection = gateway.connect({
    client,
    identity: { mspId: settings.msp_id, credentials: readFileSync(settings.certificate) },
    signer: gateway.signers.newPrivateKeySigner(createPrivateKey(readFileSync(settings.key))),
    hash: gateway.hash.sha256,
    // The deadlines of Fabric's sample applications.
    evaluateOptions: deadline(15),
    endorseOptions: deadline(15),
    submitOptions: deadline(5),
    commitStatusOptions: deadline(60),
  });
  return connection.getNetwork(settings.channel).getContract(settings.chaincode);
}

/** @type {Settings} */
const settings = JSON.parse(readFileSync(process.argv[2] ?? '', 'utf8'));
const contract = connect(settings);
/** @type {Set<Transaction>} */
const unconfirmed = new Set();

/** @param {Transaction} transaction @param {'committed' | 'failed' | 'lost'} outcome */
function report({ start, error }, outcome) {
  console.log(JSON.stringify({ start, end: now(), outcome, error }));
}

/** @param {number} start The scheduled time, so that the latency includes any delay of this process. */
async function submit(start) {
  const transaction = { key: randomUUID(), start, isSubmitted: false, error: 'no response' };
  unconfirmed.add(transaction);
  try {
    const endorsed = await contract.newProposal('put', { arguments: [transaction.key] }).endorse();
    const submitted = await endorsed.submit();
    transaction.isSubmitted = true;
    const status = await submitted.getStatus();
    if (!status.successful) throw new Error(`validation code ${status.code}`);
    if (unconfirmed.delete(transaction)) report({ ...transaction, error: '' }, 'committed');
  } catch (error) {
    transaction.error = String(error);
  }
}

/** A transaction is lost if Submit succeeded, but the peer never stored its key. */
async function classifyUnconfirmed() {
  const transactions = [...unconfirmed];
  unconfirmed.clear();
  for (const transaction of transactions) {
    const isStored = (await contract.evaluateTransaction('get', transaction.key)).length > 0;
    report(transaction, transaction.isSubmitted && !isStored ? 'lost' : 'failed');
  }
}

async function main() {
  let isStopping = false;
  process.on('SIGTERM', () => {
    isStopping = true;
  });
  const started = now();
  const calls = [];
  for (let due = started; !isStopping;) {
    if (due > now()) await sleep(due - now());
    calls.push(submit(Math.min(due, now())));
    const share = Math.min(1, (due - started) / (1000 * settings.warm_up_seconds));
    due += 1000 / Math.max(10, share * settings.rate);
  }
  await Promise.race([Promise.all(calls), sleep(DRAIN_TIME)]);
  await classifyUnconfirmed();
  process.exit(0);
}

main();
