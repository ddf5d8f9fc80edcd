'use strict';
// Interprets and explains the responses of orderers. The texts are defined in `protos/src/status.rs`.

const { Message, Status, statusName } = require('./messages.js');

const Text = {
  NO_LEADER: 'no Raft leader',
  CHAIN_STOPPED: 'chain is stopped',
  CHAIN_NOT_STARTED: 'chain is not started',
  NODE_STOPPING: 'the node is stopping',
  INTAKE_PAUSED: 'intake is paused',
  IDENTITY_REFUSED: 'the channel does not accept the identity of this node',
  MAINTENANCE: 'normal transactions are rejected',
  NO_CHANNEL: 'channel does not exist',
  ONLY_TRANSACTIONS: 'order endorser transactions',
  IDENTITY_EXPIRED: 'broadcast client identity expired',
  ENVELOPE_TOO_LARGE: 'exceeds maximum allowed',
  MESSAGE_TOO_LARGE: 'received message larger than max',
  TOO_MANY_STREAMS: 'too many broadcast',
};
const NOT_TAKEN = [
  Text.NO_LEADER,
  Text.CHAIN_STOPPED,
  Text.CHAIN_NOT_STARTED,
  Text.NODE_STOPPING,
  Text.INTAKE_PAUSED,
  Text.IDENTITY_REFUSED,
  Text.MAINTENANCE,
];

const ADVICE = {
  [Text.NO_CHANNEL]: "check the channel's name; ordain channel list shows the channels of a node",
  [Text.MESSAGE_TOO_LARGE]: "send less data, or raise General.MaxRecvMsgSize in the nodes' orderer.yaml",
  [Text.ENVELOPE_TOO_LARGE]: 'send less data, or raise AbsoluteMaxBytes with ordain config set-batch --absolute-bytes',
  [Text.IDENTITY_EXPIRED]: "renew the certificate of the connection file's identity",
};
/** @param {string} action */
const forbiddenCauses = (action) =>
  `the certificate may be revoked, expired or from outside the channel, or its role may not ${action}; ` +
  "the node's log has the reason";
const DELIVER_CAUSES = {
  [Status.BAD_REQUEST]: 'the clocks differ by more than 15 minutes, or a proxy replaces the TLS client certificate',
  [Status.FORBIDDEN]: forbiddenCauses('read'),
  [Status.NOT_FOUND]: 'the node does not serve this channel, or has no such block',
  [Status.INTERNAL_SERVER_ERROR]: "the next block is corrupt on the node's disk; run ordain doctor",
  [Status.SERVICE_UNAVAILABLE]: 'the node is not currently ordering the channel, or has too many readers',
};

/** The fate of one copy of an envelope. Only an ORDERED or UNKNOWN copy can be in a block. */
const Disposition = { ORDERED: 1, STALE: 2, UNSUPPORTED: 3, RETRY: 4, INVALID: 5, UNKNOWN: 6 };

/** The result of a broadcast. */
class Answer {
  block = 0;
  index = 0;
  height = 0;
  /** Whether the orderer does not know idempotent requests: it runs Fabric. */
  isUnrecognized = false;

  /** @param {number} disposition @param {string} reason */
  constructor(disposition, reason, status = Status.SERVICE_UNAVAILABLE) {
    this.disposition = disposition;
    this.reason = reason;
    this.status = status;
  }

  /**
   * Decodes a response. Throws a RangeError if it is malformed.
   * @param {Buffer} content
   * @param {boolean} isIdempotent
   * @returns {Answer}
   */
  static read(content, isIdempotent) {
    const { INVALID, RETRY, UNKNOWN, UNSUPPORTED } = Disposition;
    const message = new Message(content);
    const status = message.number(1);
    const reason = message.bytes(2).toString();
    if (isIdempotent) {
      const answer = new Answer(Math.min(message.number(12) || UNSUPPORTED, UNKNOWN), reason, status);
      answer.block = message.number(13);
      answer.index = message.number(14);
      answer.height = message.number(15);
      answer.isUnrecognized = !message.number(12);
      return answer;
    }
    if (status === Status.SUCCESS) {
      return new Answer(UNKNOWN, 'it was acknowledged, but is not yet in a verified block', status);
    }
    if (status === Status.SERVICE_UNAVAILABLE) {
      return new Answer(NOT_TAKEN.some((start) => reason.startsWith(start)) ? RETRY : UNKNOWN, reason);
    }
    return new Answer(reason.includes(Text.NO_CHANNEL) ? RETRY : INVALID, reason, status);
  }

  /** Whether the orderer has rejected the copy, temporarily or permanently. */
  get isRejection() {
    return this.isUnrecognized || this.disposition === Disposition.RETRY || this.disposition === Disposition.INVALID;
  }

  /** Whether the orderer is not a member of the channel. */
  get lacksChannel() {
    return this.disposition === Disposition.RETRY && this.status !== Status.SERVICE_UNAVAILABLE;
  }

  /** Pending copies are validated again under each new config, but not when a certificate expires. */
  get isRefusedByConfig() {
    const isConfigRule = this.status === Status.FORBIDDEN || this.reason.includes(Text.ENVELOPE_TOO_LARGE);
    return this.disposition === Disposition.INVALID && isConfigRule;
  }

  /** Describes a refusal, and the next step. */
  explain() {
    const advice = Object.entries(ADVICE).flatMap(([text, step]) => (this.reason.includes(text) ? [step] : []));
    if (this.status === Status.FORBIDDEN) advice.push(forbiddenCauses('write'));
    return [`refused with ${statusName(this.status)}: ${this.reason}`, ...advice].join('; ');
  }
}

exports.Answer = Answer;
exports.DELIVER_CAUSES = DELIVER_CAUSES;
exports.Disposition = Disposition;
exports.Text = Text;
