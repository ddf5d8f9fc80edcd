'use strict';
// A Broadcast stream that carries the idempotent requests of several calls (`docs/spec/clients.md`).

const { Answer, Disposition } = require('./statuses.js');

/** Milliseconds for which a stream takes requests, so that one timeout suits them all, and no stream stays idle. */
const OPEN_FOR = 100;
/** Limits the wait for earlier requests: gRPC writes one per turn of the event loop, and responses are in order. */
const REQUESTS_MAX = 32;
/** The result of a request that the orderer has not ordered, because it followed a rejected one. */
const UNREAD = new Answer(Disposition.RETRY, 'the orderer has rejected an earlier request on the same stream');

/** @typedef {{ size: number, resolve: (answer: Answer | Promise<Answer>) => void }} Pending A request without a response. */

class SharedStream {
  isOpen = true;
  /** @type {Pending[]} Oldest first. */
  #pending = [];
  #count = 0;
  /** @type {Answer | undefined} */
  #last;
  #call;
  #failure;
  #timer = setTimeout(() => this.#seal(), OPEN_FOR);

  /**
   * @param {import('@grpc/grpc-js').ClientDuplexStream<Buffer, Buffer>} call
   * @param {(error: unknown, isLargest: boolean) => Answer} failure The result of a request without a response.
   */
  constructor(call, failure) {
    this.#call = call;
    this.#failure = failure;
    call.on('data', (response) => this.#receive(response));
    call.on('error', (error) => this.#fail(error));
    call.on('end', () => this.#end());
  }

  /**
   * @param {Buffer} request
   * @returns {Promise<Answer>}
   */
  send(request) {
    this.#call.write(request);
    if (++this.#count === REQUESTS_MAX) this.#seal();
    return new Promise((resolve) => this.#pending.push({ size: request.length, resolve }));
  }

  /** @param {Buffer} response */
  #receive(response) {
    try {
      const answer = (this.#last = Answer.read(response, true));
      this.#pending.shift()?.resolve(answer);
      if (answer.isRejection) this.#finish(() => UNREAD);
    } catch (error) {
      this.#fail(error);
    }
  }

  /** An orderer also ends the stream if its consensus type lacks idempotent submission. */
  #end() {
    if (this.#last?.disposition === Disposition.UNSUPPORTED) this.#finish(() => UNREAD);
    else this.#fail(new RangeError('no response'));
  }

  /** @param {unknown} error */
  #fail(error) {
    const largest = Math.max(...this.#pending.map(({ size }) => size));
    this.#finish(async (size) => this.#failure(error, size === largest));
  }

  /** @param {(size: number) => Answer | Promise<Answer>} result */
  #finish(result) {
    this.#seal();
    for (const { size, resolve } of this.#pending.splice(0)) resolve(result(size));
  }

  #seal() {
    clearTimeout(this.#timer);
    if (this.isOpen) this.#call.end();
    this.isOpen = false;
  }
}

module.exports = { SharedStream, UNREAD };
