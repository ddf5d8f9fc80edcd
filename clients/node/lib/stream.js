'use strict';
// Reuses Broadcast streams for idempotent requests, because opening a stream is the largest cost of a submission.
//
// A stream carries one request at a time. Responses are in order and a rejection ends the stream, so a second request
// would share the delay or the failure of the first. All times are in milliseconds.

const grpc = require('@grpc/grpc-js');

const BROADCAST = '/orderer.AtomicBroadcast/Broadcast';
/** The wait for another request. An open stream keeps the process alive. */
const IDLE_TIMEOUT = 250;
/** The age at which a stream is no longer reused, so that a proxy can drain its connection. */
const AGE_MAX = 30_000;
/** A proxy counts a whole stream against its limit for one request, which in nginx is 1 MB by default. */
const BYTES_MAX = 512 << 10;
/** The wait for the orderer to end a stream. A cancellation would appear in its log. */
const END_TIMEOUT = 5_000;

/** Uses gRPC's call directly, because the wrapping in a Node.js stream costs more than a request. */
class Stream {
  /** Whether the stream takes another request. */
  isOpen = true;
  #openedAt = performance.now();
  #sentBytes = 0;
  #call;
  /** @type {{ resolve: (response: Buffer) => void, reject: (error: Error) => void } | undefined} */
  #pending;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  /**
   * @param {grpc.Client} client
   * @param {{ onStart: () => void, onEnd: () => void }} events A stream starts with the orderer's headers.
   */
  constructor(client, { onStart, onEnd }) {
    const metadata = new grpc.Metadata();
    metadata.set('x-idempotent', 'true');
    this.#call = client.getChannel().createCall(BROADCAST, Infinity, null, null, null);
    this.#call.start(metadata, {
      onReceiveMetadata: onStart,
      onReceiveMessage: (response) => this.#receive(response),
      onReceiveStatus: (status) => {
        this.#finish(status);
        onEnd();
      },
    });
    this.#call.startRead();
  }

  /**
   * Returns the response. Rejects with gRPC's status, or with a RangeError if the stream ends normally without one.
   * @param {Buffer} request @param {number} timeout
   * @returns {Promise<Buffer>}
   */
  send(request, timeout) {
    this.#setTimer(() => this.cancel(grpc.status.DEADLINE_EXCEEDED, `Deadline exceeded after ${timeout} ms`), timeout);
    this.#sentBytes += request.length;
    this.#call.sendMessageWithContext({}, request);
    return new Promise((resolve, reject) => (this.#pending = { resolve, reject }));
  }

  /** Ends an idle stream unless it may carry this request. @param {Buffer} request */
  endIfFull(request) {
    if (this.#sentBytes + request.length > BYTES_MAX) this.#end();
  }

  /** Call this after each `send`. @param {boolean} mayReuse */
  release(mayReuse) {
    if (!mayReuse || performance.now() - this.#openedAt >= AGE_MAX) this.#end();
    else if (this.isOpen) this.#setTimer(() => this.#end(), IDLE_TIMEOUT);
  }

  #end() {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.#setTimer(() => this.cancel(), END_TIMEOUT);
    this.#call.halfClose();
  }

  cancel(code = grpc.status.CANCELLED, details = 'Cancelled on client') {
    this.isOpen = false;
    this.#call.cancelWithStatus(code, details);
  }

  /** @param {Buffer} response */
  #receive(response) {
    if (!this.#pending) return this.cancel();
    this.#pending.resolve(response);
    this.#pending = undefined;
    this.#call.startRead();
  }

  /** @param {grpc.StatusObject} status */
  #finish({ code, details }) {
    this.isOpen = false;
    clearTimeout(this.#timer);
    this.#pending?.reject(code ? Object.assign(new Error(details), { code, details }) : new RangeError('no response'));
  }

  /** @param {() => void} action @param {number} delay */
  #setTimer(action, delay) {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(action, delay);
  }
}

exports.BROADCAST = BROADCAST;
exports.Stream = Stream;
