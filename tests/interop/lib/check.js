'use strict';
// Counted assertions. A script that makes no assertion fails.

const assert = require('node:assert/strict');

/** Timeout for one script, in milliseconds. */
const SCRIPT_TIME_MAX_MS = 60_000;

let checks = 0;

/** Asserts deep equality. Bytes are compared by content. */
function equal(actual, expected, what) {
  assert.deepEqual(plain(actual), plain(expected), `${what}: got ${show(actual)}, expected ${show(expected)}`);
  checks += 1;
}

/** Asserts that `condition` is true. */
function holds(condition, what) {
  assert.ok(condition, what);
  checks += 1;
}

/** Asserts that `text` matches `pattern`. */
function matches(text, pattern, what) {
  assert.ok(pattern.test(text), `${what}: ${show(text)} does not match ${pattern}`);
  checks += 1;
}

/** Asserts that `promise` rejects with a matching message, and returns the error. */
async function fails(promise, pattern, what) {
  const error = await promise.then(
    () => assert.fail(`${what}: unexpectedly succeeded`),
    (reason) => reason,
  );
  matches(String(error.message ?? error), pattern, what);
  return error;
}

function plain(value) {
  return value instanceof Uint8Array ? Buffer.from(value).toString('hex') : value;
}

function show(value) {
  const text = typeof plain(value) === 'string' ? plain(value) : JSON.stringify(value);
  return text === undefined ? 'nothing' : text.slice(0, 400);
}

/** Runs a script, prints the number of checks, and exits. The status is 1 if a check failed or none was made. */
function run(script) {
  const late = setTimeout(() => end(new Error(`timed out after ${SCRIPT_TIME_MAX_MS} ms`)), SCRIPT_TIME_MAX_MS);
  script()
    .then(() => end(checks === 0 ? new Error('the script made no checks') : null), end)
    .finally(() => clearTimeout(late));
}

function end(error) {
  if (error) console.error(error);
  console.log(`checks: ${checks}`);
  // Open streams and connections must not keep the process alive.
  process.exit(error ? 1 : 0);
}

module.exports = { equal, fails, holds, matches, run };
