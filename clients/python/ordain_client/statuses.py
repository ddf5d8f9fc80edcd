"""Interprets and explains the responses of orderers. The texts are defined in `protos/src/status.rs`."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum

from .messages import Message, Status, status_name

NO_LEADER = "no Raft leader"
CHAIN_STOPPED = "chain is stopped"
CHAIN_NOT_STARTED = "chain is not started"
NODE_STOPPING = "the node is stopping"
INTAKE_PAUSED = "intake is paused"
IDENTITY_REFUSED = "the channel does not accept the identity of this node"
MAINTENANCE = "normal transactions are rejected"
NO_CHANNEL = "channel does not exist"
ONLY_TRANSACTIONS = "order endorser transactions"
IDENTITY_EXPIRED = "broadcast client identity expired"
ENVELOPE_TOO_LARGE = "exceeds maximum allowed"
MESSAGE_TOO_LARGE = "received message larger than max"
TOO_MANY_STREAMS = "too many broadcast"
NOT_TAKEN = (NO_LEADER, CHAIN_STOPPED, CHAIN_NOT_STARTED, NODE_STOPPING, INTAKE_PAUSED, IDENTITY_REFUSED, MAINTENANCE)

ADVICE = {
    NO_CHANNEL: "check the channel's name; ordain channel list shows the channels of a node",
    MESSAGE_TOO_LARGE: "send less data, or raise General.MaxRecvMsgSize in the nodes' orderer.yaml",
    ENVELOPE_TOO_LARGE: "send less data, or raise AbsoluteMaxBytes with ordain config set-batch --absolute-bytes",
    IDENTITY_EXPIRED: "renew the certificate of the connection file's identity",
}
FORBIDDEN_CAUSES = (
    "the certificate may be revoked, expired or from outside the channel, or its role may not {}; "
    "the node's log has the reason"
)
DELIVER_CAUSES: dict[int, str] = {
    Status.BAD_REQUEST: "the clocks differ by more than 15 minutes, or a proxy replaces the TLS client certificate",
    Status.FORBIDDEN: FORBIDDEN_CAUSES.format("read"),
    Status.NOT_FOUND: "the node does not serve this channel, or has no such block",
    Status.INTERNAL_SERVER_ERROR: "the next block is corrupt on the node's disk; run ordain doctor",
    Status.SERVICE_UNAVAILABLE: "the node is not currently ordering the channel, or has too many readers",
}


class Disposition(IntEnum):
    """The fate of one copy of an envelope. Only an ORDERED or UNKNOWN copy can be in a block."""

    ORDERED = 1
    STALE = 2
    UNSUPPORTED = 3
    RETRY = 4
    INVALID = 5
    UNKNOWN = 6


@dataclass(frozen=True)
class Answer:
    """The result of a broadcast."""

    disposition: Disposition
    reason: str
    status: int = Status.SERVICE_UNAVAILABLE
    position: tuple[int, int] = (0, 0)
    height: int = 0

    @classmethod
    def read(cls, content: bytes, is_idempotent: bool) -> Answer:
        """Decodes a response. Raises ValueError if it is malformed."""
        message = Message(content)
        status, reason = message.number(1), message.text(2)
        if is_idempotent:
            if not message.number(12):
                return cls(Disposition.UNSUPPORTED, reason, status)
            disposition = Disposition(message.number(12))
            return cls(disposition, reason, status, (message.number(13), message.number(14)), message.number(15))
        if status == Status.SUCCESS:
            return cls(Disposition.UNKNOWN, "it was acknowledged, but is not yet in a verified block", status)
        if status == Status.SERVICE_UNAVAILABLE:
            return cls(Disposition.RETRY if reason.startswith(NOT_TAKEN) else Disposition.UNKNOWN, reason)
        return cls(Disposition.RETRY if NO_CHANNEL in reason else Disposition.INVALID, reason, status)

    @property
    def lacks_channel(self) -> bool:
        """Whether the orderer is not a member of the channel."""
        return self.disposition is Disposition.RETRY and self.status != Status.SERVICE_UNAVAILABLE

    @property
    def is_refused_by_config(self) -> bool:
        """Pending copies are validated again under each new config, but not when a certificate expires."""
        is_config_rule = self.status == Status.FORBIDDEN or ENVELOPE_TOO_LARGE in self.reason
        return self.disposition is Disposition.INVALID and is_config_rule

    def explain(self) -> str:
        """Describes a refusal, and the next step."""
        advice = [advice for text, advice in ADVICE.items() if text in self.reason]
        if self.status == Status.FORBIDDEN:
            advice.append(FORBIDDEN_CAUSES.format("write"))
        return "; ".join([f"refused with {status_name(self.status)}: {self.reason}", *advice])
