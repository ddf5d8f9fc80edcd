'use strict';
// Calls to one orderer.

const { connect, isIP } = require('node:net');
const { setTimeout: sleep } = require('node:timers/promises');
const { checkServerIdentity } = require('node:tls');
const grpc = require('@grpc/grpc-js');
const { ClosedError, RefusedError, UnavailableError, UntrustedError } = require('./errors.js');
const { Block, Message, Status, statusName } = require('./messages.js');

// All times are in milliseconds.

/** Connection timeout. */
const CONNECT = 5_000;
/** Response timeout. */
const SILENCE = 10_000;
/** Period during which an unacknowledged envelope may still be ordered. Orderers retry for 60 seconds. */
const SETTLE = 65_000;
/** Replaces SETTLE if the orderer's process has exited: one election and one block, with default settings. */
const SETTLE_WHEN_ENDED = 10_000;

/** Prefixes of rejections after which the envelope is not ordered and another orderer may accept it. */
const NOT_TAKEN = [
  'no Raft leader',
  'chain is stopped',
  'chain is not started',
  'intake is paused',
  'normal transactions are rejected',
];
/** Prefix of rejections after which the envelope may still be ordered at any time. */
const OUTCOME_UNKNOWN = 'outcome unknown';

/** No new block arrived within the timeout. */
class IdleError extends UnavailableError {}

/** The orderer does not have the channel, or the block. */
class NotFoundError extends RefusedError {}

/**
 * The result of a broadcast. The envelope may still be ordered for `pending` milliseconds.
 * @typedef {{ status: number, reason: string, pending: number, isUnsent?: boolean }} Answer
 */

/** @param {Buffer} bytes */
const unchanged = (bytes) => bytes;

/** One orderer of the connection file. */
class Orderer {
  #connect;
  #client;
  /**
   * An idle connection that detects when the orderer exits. HTTP/2 can miss the exit permanently if it happens during a
   * write, so nothing is written to this connection.
   */
  #idle;
  /** @type {Set<grpc.ClientDuplexStream<Buffer, Buffer>>} */
  #streams = new Set();
  #isWatched = false;
  #isClosed = false;

  /**
   * @param {string} address
   * @param {import('./connection-file.js').Connection['tls']} tls
   */
  constructor(address, tls) {
    this.address = address;
    this.port = Number(address.slice(address.lastIndexOf(':') + 1));
    this.host = address.slice(0, address.lastIndexOf(':')).replace(/^\[|\]$/g, '');
    // Blocks may be larger than the 4 MB that gRPC accepts by default.
    /** @type {grpc.ClientOptions} */
    const options = { 'grpc.max_receive_message_length': -1, 'grpc.use_local_subchannel_pool': 1 };
    let credentials = grpc.credentials.createInsecure();
    if (tls) {
      const name = tls.serverName ?? this.host;
      // Node.js warns about an IP address as the server name and does not send it. It is still verified.
      options['grpc.ssl_target_name_override'] = isIP(name) ? 'localhost' : name;
      credentials = grpc.credentials.createSsl(tls.ca, tls.key, tls.certificate, {
        checkServerIdentity: (_, certificate) => checkServerIdentity(name, certificate),
      });
    }
    this.#connect = () => new grpc.Client(address, credentials, options);
    this.#client = this.#connect();
    this.#idle = this.#connect();
  }

  /** Closes the connections and cancels their calls. */
  close() {
    this.#isClosed = true;
    for (const stream of this.#streams) stream.cancel();
    this.#client.close();
    this.#idle.close();
  }

  /**
   * Sends an envelope, and waits until it is in a durable block.
   * @param {Buffer} envelope
   * @returns {Promise<Answer>}
   */
  async submit(envelope) {
    if (this.#isClosed) throw new ClosedError();
    if (!(await this.#isConnected())) {
      return {
        status: Status.SERVICE_UNAVAILABLE,
        reason: `cannot connect to ${this.address}`,
        pending: 0,
        isUnsent: true,
      };
    }
    const metadata = new grpc.Metadata();
    metadata.set('x-acknowledge', 'committed');
    try {
      for await (const answer of this.#call('Broadcast', envelope, SILENCE, metadata)) {
        const message = new Message(answer);
        return this.#judge(message.number(1), message.bytes(2).toString());
      }
    } catch (error) {
      return this.#judge(Status.SERVICE_UNAVAILABLE, this.#describe(error));
    }
    return this.#judge(Status.SERVICE_UNAVAILABLE, `${this.address} closed the stream without a response`);
  }

  /**
   * @param {number} status
   * @param {string} reason
   * @returns {Promise<Answer>}
   */
  async #judge(status, reason) {
    if (status !== Status.SERVICE_UNAVAILABLE || NOT_TAKEN.some((start) => reason.startsWith(start))) {
      return { status, reason, pending: 0 };
    }
    if (reason.startsWith(OUTCOME_UNKNOWN)) return { status, reason, pending: Infinity };
    return { status, reason, pending: (await this.#hasEnded()) ? SETTLE_WHEN_ENDED : SETTLE };
  }

  /**
   * Requests blocks.
   * @param {Buffer} request
   * @param {number} timeMax
   * @returns {AsyncGenerator<Block, void>}
   */
  async *deliver(request, timeMax) {
    try {
      for await (const answer of this.#call('Deliver', request, timeMax)) {
        const message = new Message(answer);
        const status = message.number(1);
        if (status === Status.SUCCESS) return;
        if (status === Status.SERVICE_UNAVAILABLE) {
          throw new UnavailableError(`${this.address} is not currently ordering the channel`);
        }
        const Refusal = status === Status.NOT_FOUND ? NotFoundError : RefusedError;
        if (status) throw new Refusal(`${this.address} delivers no blocks: ${statusName(status)}`);
        yield new Block(message.bytes(2));
      }
    } catch (error) {
      if (this.#isClosed) throw new ClosedError();
      if (error instanceof RangeError) throw new UntrustedError(`${this.address} sent no block: ${error.message}`);
      if (!isServiceError(error)) throw error;
      const Kind = error.code === grpc.status.DEADLINE_EXCEEDED ? IdleError : UnavailableError;
      throw new Kind(this.#describe(error), { cause: error });
    }
  }

  /**
   * Requests one block.
   * @param {Buffer} request
   * @param {number} timeMax
   */
  async block(request, timeMax) {
    for await (const block of this.deliver(request, timeMax)) return block;
    throw new UnavailableError(`${this.address} sent no block`);
  }

  /**
   * Yields the responses to one request. The call is cancelled when the caller stops reading.
   * @param {'Broadcast' | 'Deliver'} method
   * @param {Buffer} request
   * @param {number} timeMax
   * @param {grpc.Metadata} [metadata]
   * @returns {AsyncGenerator<Buffer, void>}
   */
  async *#call(method, request, timeMax, metadata = new grpc.Metadata()) {
    if (this.#isClosed) throw new ClosedError();
    const options = { deadline: Date.now() + timeMax };
    const path = `/orderer.AtomicBroadcast/${method}`;
    const stream = this.#client.makeBidiStreamRequest(path, unchanged, unchanged, metadata, options);
    this.#streams.add(stream);
    stream.end(request);
    try {
      yield* stream;
    } finally {
      this.#streams.delete(stream);
      stream.on('error', () => {}); // reports only that the call was cancelled
      stream.cancel();
    }
  }

  /** @param {unknown} error */
  #describe(error) {
    return `${this.address}: ${isServiceError(error) ? error.details : error}`;
  }

  /** Connects if necessary. Without this, a message that was never sent would look like a lost one. */
  async #isConnected() {
    const deadline = Date.now() + CONNECT;
    const areReady = await Promise.all([this.#client, this.#idle].map((client) => isReady(client, deadline)));
    if (this.#isClosed || !areReady.every(Boolean)) return false;
    if (!this.#isWatched) {
      this.#isWatched = true;
      const channel = this.#idle.getChannel();
      channel.watchConnectivityState(grpc.connectivityState.READY, Infinity, () => {
        this.#isWatched = false;
        if (!this.#isClosed) this.#reconnect();
      });
    }
    return true;
  }

  /** Cancels the calls of a closed connection. */
  #reconnect() {
    this.#client.close();
    this.#client = this.#connect();
    for (const stream of this.#streams) stream.cancel();
  }

  /** Returns whether the port is closed. The OS closes a listener a few milliseconds after its connections. */
  async #hasEnded() {
    for (const pause of [10, 100, 200, 300, 500, 0]) {
      const code = await this.#connectingFails();
      // A closing listener resets the connections that it has not accepted.
      if (code && code !== 'ECONNRESET') return code === 'ECONNREFUSED';
      await sleep(pause);
    }
    return false;
  }

  /** @returns {Promise<string | undefined>} the error's code */
  #connectingFails() {
    return new Promise((resolve) => {
      const socket = connect({ host: this.host, port: this.port, timeout: CONNECT });
      /** @param {string} [code] */
      const end = (code) => {
        socket.destroy();
        resolve(code);
      };
      socket.on('connect', () => end());
      socket.on('timeout', () => end('ETIMEDOUT'));
      socket.on('error', (error) => end('code' in error ? String(error.code) : error.message));
    });
  }
}

/**
 * Connects and returns whether it succeeded.
 * @param {grpc.Client} client
 * @param {number} deadline
 */
async function isReady(client, deadline) {
  const { READY, SHUTDOWN, TRANSIENT_FAILURE } = grpc.connectivityState;
  const channel = client.getChannel();
  for (;;) {
    const state = channel.getConnectivityState(true);
    if (state === READY || state === SHUTDOWN) return state === READY;
    /** @type {Error | undefined} */
    const late = await new Promise((resolve) => channel.watchConnectivityState(state, deadline, resolve));
    if (late || channel.getConnectivityState(false) === TRANSIENT_FAILURE) return false;
  }
}

/**
 * @param {unknown} error
 * @returns {error is grpc.ServiceError}
 */
function isServiceError(error) {
  return error instanceof Error && 'code' in error && 'details' in error;
}

module.exports = { CONNECT, IdleError, NotFoundError, Orderer, SETTLE, SILENCE };
