'use strict';
// Calls to one orderer.

const { isIP } = require('node:net');
const { checkServerIdentity } = require('node:tls');
const grpc = require('@grpc/grpc-js');
const { connectionAdvice } = require('./connection-file.js');
const { watchEventLoop } = require('./deadline.js');
const { ClosedError, RefusedError, UnavailableError, UntrustedError } = require('./errors.js');
const { Block, HeaderType, Message, Status, encode, isMalformed, statusName } = require('./messages.js');
const { newNonce } = require('./signer.js');
const { Answer, DELIVER_CAUSES, Disposition, Text } = require('./statuses.js');
const { BROADCAST, Stream } = require('./stream.js');
const { Permits, shared } = require('./window.js');

// All times are in milliseconds.

/** Timeout for connecting, and for requests that need no consensus. */
const CONNECT = 5_000;
/** Response timeout. */
const SILENCE = 10_000;
/** An orderer that takes longer to respond is not waited for if others have responded. */
const SLOW = 500;
/** Bytes per millisecond, by which the timeout of a submission grows. */
const UPLOAD_RATE_MIN = 500;
/** Far more than a certificate and a signature, so that one orderer cannot inflate a proof. */
const STATEMENT_BYTES_MAX = 64 << 10;
/** The size limit for each of many concurrent responses. */
const OPTIONAL_BYTES_MAX = 1 << 20;
/** Half of the Broadcast streams for which a Fabric orderer awaits the first message, by default. */
const FABRIC_STREAMS_MAX = 32;
const HEALTH_CHECK = '/grpc.health.v1.Health/Check';
const PROXY_BYTES_MAX = 1_000_000;
const PROXY_ADVICE = "; a proxy may also limit the request's size, as client_max_body_size does in nginx";
const { CANCELLED, DEADLINE_EXCEEDED, INTERNAL, RESOURCE_EXHAUSTED, UNAVAILABLE } = grpc.status;
const NO_RESPONSE = [CANCELLED, DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE];

/** No new block arrived within the timeout. */
class IdleError extends UnavailableError {}

/** @param {Buffer} bytes */
const unchanged = (bytes) => bytes;

/** One orderer of the channel. */
class Orderer {
  /** Whether the orderer has failed to respond, and has not responded since. */
  isSuspect = false;
  /** Names the other endpoints that were tried in vain. */
  failoverError = '';
  pingedAt = -Infinity;
  #heardAt = -Infinity;
  #file;
  #responseBytesMax;
  /** @type {Orderer | undefined} */
  #limited;
  #client;
  /** @type {grpc.Client | undefined} */
  #previous;
  /** @type {Set<{ cancel(): void }>} */
  #streams = new Set();
  /** @type {Map<object, number>} When each stream without response headers was opened, oldest first. */
  #starting = new Map();
  /** @type {Stream[]} Streams of the current connection that have awaited another request. Some may have ended. */
  #idle = [];
  #isClosed = false;
  #wasInMaintenance = false;
  #sharedPing = shared(() => this.#checkHealth());
  #permits = new Permits(FABRIC_STREAMS_MAX);
  #sharedIdentification = shared(() => this.#identify());

  /**
   * By default, responses have no size limit, because blocks may exceed gRPC's default of 4 MB.
   * @param {string} address @param {import('./connection-file.js').Connection} file
   */
  constructor(address, file, responseBytesMax = -1) {
    this.#responseBytesMax = responseBytesMax;
    this.address = address;
    this.#file = file;
    this.#client = this.#connect();
  }

  /**
   * Uses other TLS settings for new calls. Calls in flight keep their connection until the next change.
   * @param {import('./connection-file.js').Connection} file
   */
  use(file) {
    const [before, after] = [this.#file, file].map(({ tls }) => [tls?.ca, tls?.certificate].join());
    this.#file = file;
    if (before === after) return;
    this.#previous?.close();
    [this.#previous, this.#client] = [this.#client, this.#connect()];
    this.#limited?.close();
    this.#limited = undefined;
    this.#idle = [];
  }

  #connect() {
    /** @type {grpc.ClientOptions} */
    const options = {
      'grpc.max_receive_message_length': this.#responseBytesMax,
      'grpc.enable_channelz': 0, // its statistics cost CPU time for each message
      'grpc.max_reconnect_backoff_ms': 2000,
      'grpc-node.flow_control_window': 8 << 20, // the default allows only 64 KiB per round trip
      'grpc.use_local_subchannel_pool': 1, // otherwise a new client reuses a dead connection
    };
    const { tls } = this.#file;
    if (!tls) return new grpc.Client(this.address, grpc.credentials.createInsecure(), options);
    const name = tls.serverName ?? this.address.replace(/^\[|\]?:\d+$/g, '');
    // Node.js rejects an IP address as the server name. The address is still verified.
    options['grpc.ssl_target_name_override'] = isIP(name) ? 'localhost' : name;
    const credentials = grpc.credentials.createSsl(tls.ca, tls.key, tls.certificate, {
      checkServerIdentity: (_, certificate) => checkServerIdentity(name, certificate),
    });
    return new grpc.Client(this.address, credentials, options);
  }

  /** Closes the connection and cancels its calls. */
  close() {
    this.#isClosed = true;
    this.#limited?.close();
    this.#previous?.close();
    this.#disconnect();
  }

  #disconnect() {
    this.isSuspect = true;
    for (const stream of this.#streams) stream.cancel();
    this.#client.close();
  }

  /** Rejects unless the orderer responds. Without this, a message that was never sent looks like a lost one. */
  async ping(unlessHeardWithin = 0) {
    this.pingedAt = performance.now();
    if (this.isSuspect || this.pingedAt - this.#heardAt >= unlessHeardWithin) await this.#sharedPing();
  }

  async #checkHealth() {
    try {
      await only(this.#call(HEALTH_CHECK, Buffer.alloc(0), CONNECT));
    } catch (error) {
      if (error instanceof ClosedError) throw error;
      if (isServiceError(error) && NO_RESPONSE.includes(error.code)) throw new UnavailableError(this.#describe(error));
    }
  }

  /** Waits until the orderer has capacity for a submission. The caller must release the result. */
  async reserveStream() {
    // After a failure, the limit stays.
    if (this.#permits.isExhausted) this.#sharedIdentification().catch(() => {});
    await this.#permits.acquire();
    return this.#permits;
  }

  /** Only Ordain has this service. It needs many streams, because it responds after the commit. */
  async #identify() {
    await only(this.#call(HEALTH_CHECK, encode({ 1: 'ordain.Proofs' }), CONNECT));
    this.#permits.setLimit(Infinity);
  }

  /**
   * Sends a request, and waits until its envelope is in a durable block.
   * @param {Buffer} request
   * @param {boolean} isIdempotent
   */
  async submit(request, isIdempotent) {
    const answer = await this.#submit(request, isIdempotent);
    if (answer.disposition === Disposition.ORDERED || answer.disposition === Disposition.STALE) {
      this.#permits.setLimit(Infinity);
    } else if (answer.isUnrecognized || answer.reason.startsWith(Text.TOO_MANY_STREAMS)) {
      this.#permits.setLimit(FABRIC_STREAMS_MAX);
    }
    return answer;
  }

  /** @param {Buffer} request @param {boolean} isIdempotent */
  async #submit(request, isIdempotent) {
    const timeout = SILENCE + Math.floor(request.length / UPLOAD_RATE_MIN);
    try {
      return await (isIdempotent ? this.#submitIdempotent(request, timeout) : this.#submitPlain(request, timeout));
    } catch (error) {
      if (isMalformed(error)) return new Answer(Disposition.UNKNOWN, `${this.address} sent no valid response`);
      if (!isServiceError(error)) throw error;
      if (error.code === RESOURCE_EXHAUSTED && error.details.includes(Text.MESSAGE_TOO_LARGE)) {
        return new Answer(Disposition.INVALID, error.details, Status.REQUEST_ENTITY_TOO_LARGE);
      }
      // gRPC and proxies use this code too, also after the orderer has read the request.
      if (error.code === RESOURCE_EXHAUSTED && error.details.startsWith(Text.TOO_MANY_STREAMS)) {
        return new Answer(Disposition.RETRY, error.details);
      }
      return new Answer(
        Disposition.UNKNOWN,
        this.#describe(error) + (request.length > PROXY_BYTES_MAX ? PROXY_ADVICE : ''),
      );
    }
  }

  /** @param {Buffer} request @param {number} timeout */
  async #submitPlain(request, timeout) {
    const metadata = new grpc.Metadata();
    metadata.set('x-acknowledge', 'committed');
    return Answer.read(await only(this.#call(BROADCAST, request, timeout, { metadata })), false);
  }

  /** @param {Buffer} request @param {number} timeout */
  async #submitIdempotent(request, timeout) {
    if (this.#isClosed) throw new ClosedError();
    const client = this.#client;
    const [started, busyAdvice] = [performance.now(), watchEventLoop()];
    const stream = this.#takeStream(request);
    let mayReuse = false;
    try {
      const response = await stream.send(request, timeout);
      this.#recordResponse();
      const answer = Answer.read(response, true);
      const isAccepted = answer.disposition === Disposition.ORDERED || answer.disposition === Disposition.STALE;
      mayReuse = isAccepted && client === this.#client && !this.#hasOvertaken(started);
      return answer;
    } catch (error) {
      if (this.#isClosed) throw new ClosedError();
      if (isServiceError(error)) this.#recordFailure(error, client, started, busyAdvice());
      throw error;
    } finally {
      stream.release(mayReuse);
      if (stream.isOpen) this.#idle.push(stream);
    }
  }

  /** @param {Buffer} request */
  #takeStream(request) {
    for (let idle; (idle = this.#idle.pop());) {
      idle.endIfFull(request);
      if (idle.isOpen) return idle;
    }
    /** @type {Stream} */
    const stream = new Stream(this.#client, {
      onStart: () => this.#starting.delete(stream),
      onEnd: () => this.#untrack(stream),
    });
    this.#track(stream);
    return stream;
  }

  /**
   * Whether a stream that was opened before a completed request has still not started. Orderers and proxies limit the
   * streams of a connection, so it may be waiting for the stream of that request.
   * @param {number} sentAt
   */
  #hasOvertaken(sentAt) {
    return (this.#starting.values().next().value ?? Infinity) < sentAt;
  }

  /** @param {{ cancel(): void }} stream */
  #track(stream) {
    this.#streams.add(stream);
    this.#starting.set(stream, performance.now());
  }

  /** @param {{ cancel(): void }} stream */
  #untrack(stream) {
    this.#streams.delete(stream);
    this.#starting.delete(stream);
  }

  /**
   * Requests blocks.
   * @param {Buffer} request
   * @param {number} timeMax
   * @param {{ mayIdle?: boolean, signal?: AbortSignal }} [options]
   * @returns {AsyncGenerator<Block, void>}
   */
  async *deliver(request, timeMax, options = {}) {
    try {
      for await (const response of this.#call('/orderer.AtomicBroadcast/Deliver', request, timeMax, options)) {
        const message = new Message(response);
        const status = message.number(1);
        if (status === Status.SUCCESS) return;
        if (status) throw await this.#deliverError(status);
        yield new Block(message.bytes(2));
      }
    } catch (error) {
      if (isMalformed(error)) throw new UntrustedError(`${this.address} sent no block: ${error.message}`);
      if (!isServiceError(error)) throw error;
      const Kind = options.mayIdle && error.code === DEADLINE_EXCEEDED ? IdleError : UnavailableError;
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
   * Returns a header, or a whole config block. An optional request does not wait for a missing block.
   *
   * gRPC limits sizes by connection, so optional requests use another.
   * @param {import('./signer.js').Signer} signer @param {number} number @param {boolean} isOptional
   * @returns {Promise<Block>}
   */
  async header(signer, number, isOptional) {
    const isLimited = isOptional && !this.#isClosed;
    const orderer = isLimited ? (this.#limited ??= new Orderer(this.address, this.#file, OPTIONAL_BYTES_MAX)) : this;
    /** @type {Block | undefined} */
    let first;
    // Reading the final status avoids a cancellation, which orderers log.
    for await (const block of orderer.deliver(seek(signer, number, number, true, true, !isOptional), SILENCE)) {
      if (first) break;
      first = block;
    }
    if (!first) throw new UnavailableError(`${this.address} sent no block`);
    return first;
  }

  /**
   * Returns the orderer's identity, its signature of a statement and the time, or undefined if it lacks the method.
   * @param {Buffer} request
   */
  async signStatement(request) {
    try {
      for await (const content of this.#call('/ordain.Proofs/SignStatement', request, SILENCE)) {
        if (content.length > STATEMENT_BYTES_MAX) break;
        const response = new Message(content);
        if (!response.bytes(3).length) throw await this.#deliverError(response.number(1));
        return { signer: response.bytes(2), signature: response.bytes(3), time: response.number(4) };
      }
    } catch (error) {
      if (isServiceError(error) && error.code === grpc.status.UNIMPLEMENTED) return undefined;
      if (isServiceError(error)) throw new UnavailableError(this.#describe(error), { cause: error });
      if (!isMalformed(error)) throw error;
    }
    throw new UntrustedError(`${this.address} sent no statement`);
  }

  /** @param {number} status */
  async #deliverError(status) {
    if (status === Status.FORBIDDEN && (await this.#isInMaintenance())) {
      return new UnavailableError(`${this.address}: the channel is in maintenance mode`);
    }
    const cause = DELIVER_CAUSES[status] ?? "see the node's log";
    const message = `${this.address} delivers no blocks: ${statusName(status)}: ${cause}`;
    if (status === Status.SERVICE_UNAVAILABLE) return new UnavailableError(message);
    return new RefusedError(message, { status });
  }

  /** Only Broadcast reports the mode. The probe has a malformed signature header, so it cannot be ordered. */
  async #isInMaintenance() {
    const header = encode({ 1: encode({ 1: 3, 4: this.#file.signer.channel }), 2: Buffer.of(0xff) });
    const { reason } = await this.submit(encode({ 1: encode({ 1: header }) }), false);
    if (reason.startsWith(Text.TOO_MANY_STREAMS)) {
      throw new UnavailableError(`${this.address} delivers no blocks, and may be in maintenance mode: ${reason}`);
    }
    // The mode may have ended between the refusal and the probe.
    const was = this.#wasInMaintenance;
    this.#wasInMaintenance = reason.startsWith(Text.MAINTENANCE);
    return this.#wasInMaintenance || was;
  }

  /**
   * Yields the responses to one request. The call is cancelled when the caller stops reading, or by `signal`.
   * @param {string} path
   * @param {Buffer} request
   * @param {number} timeout
   * @param {{ metadata?: grpc.Metadata, mayIdle?: boolean, signal?: AbortSignal }} [options]
   * @returns {AsyncGenerator<Buffer, void>}
   */
  async *#call(path, request, timeout, { metadata = new grpc.Metadata(), mayIdle = false, signal } = {}) {
    if (this.#isClosed) throw new ClosedError();
    signal?.throwIfAborted();
    const [client, started, options] = [this.#client, performance.now(), { deadline: Date.now() + timeout }];
    const busyAdvice = watchEventLoop();
    const stream = client.makeServerStreamRequest(path, unchanged, unchanged, request, metadata, options);
    const cancel = () => stream.cancel();
    this.#track(stream);
    stream.on('metadata', () => this.#starting.delete(stream));
    stream.on('error', () => {}); // a cancellation may follow the last read
    signal?.addEventListener('abort', cancel);
    try {
      for await (const response of stream) {
        this.#recordResponse();
        yield response;
      }
    } catch (error) {
      signal?.throwIfAborted();
      if (this.#isClosed) throw new ClosedError();
      this.#recordFailure(error, client, mayIdle ? -Infinity : started, busyAdvice());
      throw error;
    } finally {
      this.#untrack(stream);
      signal?.removeEventListener('abort', cancel);
      cancel();
    }
  }

  #recordResponse() {
    this.#heardAt = performance.now();
    this.isSuspect = false;
  }

  /**
   * @param {unknown} error @param {grpc.Client} client @param {number} expectedSince When a response became due.
   * @param {string | undefined} advice Replaces the usual advice after a timeout.
   */
  #recordFailure(error, client, expectedSince, advice) {
    if (isServiceError(error) && error.code === DEADLINE_EXCEEDED) Object.assign(error, { advice });
    if (isServiceError(error) && error.code !== DEADLINE_EXCEEDED) {
      this.isSuspect = NO_RESPONSE.includes(error.code);
    } else if (this.#heardAt < expectedSince && client === this.#client && !this.#isClosed) {
      // A proxy or NAT may have dropped the connection without a reset.
      this.#disconnect();
      this.#client = this.#connect();
    }
  }

  /** @param {grpc.ServiceError & { advice?: string }} error */
  #describe(error) {
    const advice = error.advice ?? connectionAdvice(this.#file);
    return `no response from ${this.address}: ${error.details}${this.failoverError}; ${advice}`;
  }
}

/**
 * Reading to the end avoids a cancellation, which orderers log.
 * @param {AsyncIterable<Buffer>} responses
 */
async function only(responses) {
  let first;
  for await (const response of responses) {
    if (first) throw new RangeError('more than one response');
    first = response;
  }
  if (!first) throw new RangeError('no response');
  return first;
}

/**
 * @param {unknown} error
 * @returns {error is grpc.ServiceError}
 */
function isServiceError(error) {
  return 'code' in Object(error) && 'details' in Object(error);
}

/**
 * Builds a request for blocks. Without numbers, requests the header of the newest block.
 * @param {import('./signer.js').Signer} signer
 * @param {number | undefined} first
 * @param {number | undefined} last
 * @param {boolean} isBestEffort
 */
function seek(signer, first, last, isBestEffort, wantsHeaders = false, waits = true) {
  /** @param {number | undefined} number */
  const position = (number) => encode(number === undefined ? { 1: '' } : { 3: encode({ 1: number }) });
  const isHeader = wantsHeaders || first === undefined;
  const flags = { 3: Number(!waits), 4: Number(isBestEffort), 5: Number(isHeader) };
  const info = encode({ 1: position(first), 2: position(last), ...flags });
  return signer.envelope(HeaderType.DELIVER_SEEK_INFO, info, newNonce());
}

exports.CONNECT = CONNECT;
exports.IdleError = IdleError;
exports.Orderer = Orderer;
exports.SILENCE = SILENCE;
exports.SLOW = SLOW;
exports.seek = seek;
