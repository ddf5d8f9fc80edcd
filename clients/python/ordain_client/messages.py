"""The messages of Fabric's protocol, as far as a client needs them.

Protobuf is read and written here, since generated code would impose its version of the library on applications.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum

VARINT, FIXED64, LENGTH_DELIMITED, START_GROUP, END_GROUP, FIXED32 = range(6)
VARINT_BYTES_MAX = 10
MALFORMED = "truncated or malformed message"


class Status(IntEnum):
    """`common.Status`."""

    SUCCESS = 200
    BAD_REQUEST = 400
    FORBIDDEN = 403
    NOT_FOUND = 404
    REQUEST_ENTITY_TOO_LARGE = 413
    INTERNAL_SERVER_ERROR = 500
    NOT_IMPLEMENTED = 501
    SERVICE_UNAVAILABLE = 503


def status_name(status: int) -> str:
    """The name of a status, or its number."""
    return Status(status).name if status in Status.__members__.values() else f"status {status}"


class HeaderType(IntEnum):
    """`common.HeaderType`."""

    MESSAGE = 0
    CONFIG = 1
    ENDORSER_TRANSACTION = 3
    DELIVER_SEEK_INFO = 5


def encode(fields: Mapping[int, int | str | bytes]) -> bytes:
    """Encodes a message from a map of field numbers to values."""
    parts = []
    for number, value in fields.items():
        if isinstance(value, int):
            parts += [_varint(number << 3 | VARINT), _varint(value)]
        else:
            content = value.encode() if isinstance(value, str) else value
            parts += [_varint(number << 3 | LENGTH_DELIMITED), _varint(len(content)), content]
    return b"".join(parts)


def height_prefix(height: int) -> bytes:
    """Returns the bytes which state that the envelope after them is in no block below `height`."""
    return encode({2: b"x-height" + height.to_bytes(8, "big")}) + encode({2: b""})


def _varint(value: int) -> bytes:
    if value <= 0x7F:
        return bytes((value,))
    digits = []
    while value > 0x7F:
        digits.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*digits, value])


def _read_varint(content: bytes, at: int) -> tuple[int, int]:
    """Returns the value and its end."""
    value = shift = 0
    for digit in content[at : at + VARINT_BYTES_MAX]:
        value |= (digit & 0x7F) << shift
        shift += 7
        if digit <= 0x7F:
            return value, at + shift // 7
    raise ValueError(MALFORMED)


class Message:
    """A decoded message. Raises ValueError if the bytes are malformed."""

    __slots__ = ("__weakref__", "_content", "_numbers", "_strings")

    def __init__(self, content: bytes) -> None:
        self._content = content
        self._numbers: dict[int, tuple[int, int]] = {}
        """The last value of each numeric field, and its end."""
        self._strings: dict[int, list[bytes]] = {}
        at, end, open_groups = 0, len(content), 0
        while at < end:
            # Most varints have one byte, and a call costs more than the rest of a field.
            tag, at = (content[at], at + 1) if content[at] <= 0x7F else _read_varint(content, at)
            kind = tag & 7
            if tag < 8:
                raise ValueError(MALFORMED)
            if kind == LENGTH_DELIMITED:
                size, start = (content[at], at + 1) if at < end and content[at] <= 0x7F else _read_varint(content, at)
                at = start + size
                if not open_groups:
                    self._strings.setdefault(tag >> 3, []).append(content[start:at])
            elif kind == VARINT:
                value, at = _read_varint(content, at)
                if not open_groups:
                    self._numbers[tag >> 3] = value, at
            # No known field is a group or has a fixed size.
            elif kind == START_GROUP or (kind == END_GROUP and open_groups):
                open_groups += 1 if kind == START_GROUP else -1
            elif kind in (FIXED64, FIXED32):
                at += 8 if kind == FIXED64 else 4
            else:
                raise ValueError(MALFORMED)
        if at > end or open_groups:
            raise ValueError(MALFORMED)

    def number(self, field: int) -> int:
        """The value of a numeric field; 0 if it is missing."""
        return self._numbers[field][0] if field in self._numbers else 0

    def uint32(self, field: int) -> int:
        """The value of a 32-bit field. Protobuf ignores higher bits."""
        return self.number(field) & 0xFFFFFFFF

    def all(self, field: int) -> list[bytes]:
        """The values of a repeated field."""
        return list(self._strings.get(field, ()))

    def bytes(self, field: int) -> bytes:
        """The value of a field; empty if it is missing."""
        return self._strings[field][-1] if field in self._strings else b""

    def text(self, field: int) -> str:
        """The value of a field as text."""
        return self.bytes(field).decode(errors="replace")

    def message(self, field: int) -> Message:
        """The serialized message in the last value of a field."""
        return Message(self.bytes(field))

    def embedded(self, field: int) -> Message:
        """The value of a field of a message type. Protobuf merges all its occurrences."""
        return Message(b"".join(self.all(field)))

    def after(self, field: int) -> Message:
        """The fields after the last value of a numeric field, which replaces the earlier variants of its `oneof`."""
        return Message(self._content[self._numbers[field][1] :]) if field in self._numbers else self


def _der(tag: int, content: bytes) -> bytes:
    return bytes([tag, len(content)]) + content


class Envelope:
    """A decoded `common.Envelope`. Raises ValueError if the bytes are malformed."""

    def __init__(self, content: bytes) -> None:
        envelope = Message(content)
        self.payload, self.signature = envelope.bytes(1), envelope.bytes(2)
        payload = Message(self.payload)
        self.data, self._header = payload.bytes(2), payload.embedded(1)
        self.channel_header = self._header.message(1)
        self.is_config = self.channel_header.uint32(1) == HeaderType.CONFIG
        self._signature_header: Message | None = None

    def signature_header(self) -> Message:
        """The creator and the nonce. Raises ValueError if they are malformed."""
        self._signature_header = self._signature_header or self._header.message(2)
        return self._signature_header


@dataclass
class Block:
    """A block, which must not be changed. Has no data if only the header was requested."""

    number: int
    previous_hash: bytes
    data_hash: bytes
    entries: list[bytes]
    last_config: int
    """Number of the latest config block."""
    metadata: Message
    """The first slot of the metadata: a value and its signatures."""
    size: int = 0
    """The number of received bytes."""
    _hash: bytes = field(default=b"", init=False, compare=False)
    _envelopes: dict[int, Envelope] = field(default_factory=dict, init=False, compare=False)

    @classmethod
    def read(cls, content: bytes) -> Block:
        """Decodes a block."""
        block = Message(content)
        header = block.message(1)
        slots = [*block.message(3).all(1), b"", b""]
        signatures = Message(slots[0])
        # Early versions of Fabric stored the number only in the second slot.
        last_config = (signatures.message(1) if signatures.bytes(1) else Message(slots[1])).message(1).number(1)
        entries = block.message(2).all(1)
        return cls(header.number(1), header.bytes(2), header.bytes(3), entries, last_config, signatures, len(content))

    def hash(self) -> bytes:
        """SHA-256 of the header, to which the next block links."""
        self._hash = self._hash or hashlib.sha256(self.header_bytes()).digest()
        return self._hash

    def header_bytes(self) -> bytes:
        """The header in DER."""
        number = self.number.to_bytes(self.number.bit_length() // 8 + 1, "big")
        content = _der(0x02, number) + _der(0x04, self.previous_hash) + _der(0x04, self.data_hash)
        return _der(0x30, content)

    def has_its_data(self) -> bool:
        """Whether the entries match the header's data hash."""
        return hashlib.sha256(b"".join(self.entries)).digest() == self.data_hash

    def envelope(self, index: int) -> Envelope:
        """Decodes an entry once."""
        if index not in self._envelopes:
            self._envelopes[index] = Envelope(self.entries[index])
        return self._envelopes[index]

    def channel(self) -> str:
        """The channel that the first envelope names."""
        return self.envelope(0).channel_header.text(4) if self.entries else ""

    def is_config(self) -> bool:
        """Whether its only entry is a config."""
        return len(self.entries) == 1 and self.envelope(0).is_config

    def is_well_formed(self) -> bool:
        """Whether each entry is one whole envelope. The data hash does not cover the boundaries between entries."""
        # The config of a genesis block has no signature.
        is_unsigned = self.is_config() and not self.envelope(0).signature
        return all(_starts_with_fields(entry, (1,) if is_unsigned else (1, 2)) for entry in self.entries)


def _starts_with_fields(entry: bytes, fields: tuple[int, ...]) -> bool:
    """Whether an envelope has exactly these known fields, in their canonical encoding, before any unknown ones."""
    envelope = Message(entry)
    values = {field: envelope.bytes(field) for field in fields}
    is_single = len(envelope.all(1) + envelope.all(2)) == len(fields)
    return is_single and all(values.values()) and entry.startswith(encode(values))


def bft_consenters(config_block: Block) -> dict[int, bytes]:
    """The certificates of the consenters by id; empty unless the channel is of type BFT."""
    return {consenter.uint32(1): consenter.bytes(5) for consenter in bft_entries(config_block)}


def bft_entries(config_block: Block) -> list[Message]:
    """Each `common.Consenter`; empty unless the channel is of type BFT."""
    if not config_block.is_config() or _orderer_value(config_block, "ConsensusType").text(1) != "BFT":
        return []
    return list(map(Message, _orderer_value(config_block, "Orderers").all(1)))


def raft_entries(config_block: Block) -> list[Message]:
    """Each `etcdraft.Consenter`; empty unless the channel uses Raft."""
    consensus = _orderer_value(config_block, "ConsensusType")
    return list(map(Message, consensus.message(2).all(1))) if consensus.text(1) == "etcdraft" else []


def orderer_orgs(config_block: Block) -> list[tuple[Message, Message]]:
    """The MSP config and the endpoints of each orderer organisation."""
    group = _orderer_group(config_block)
    orgs = (_entry(group, 2, name) for name in sorted({Message(entry).text(1) for entry in group.all(2)}))
    values = ((_entry(org, 3, "MSP").message(2), _entry(org, 3, "Endpoints").message(2)) for org in orgs)
    return [(msp.message(2), endpoints) for msp, endpoints in values]


def channel_addresses(config_block: Block) -> Message:
    """The channel-wide orderer addresses."""
    return _entry(channel_group(config_block), 3, "OrdererAddresses").message(2)


def channel_group(config_block: Block) -> Message:
    """The root of the config."""
    return _config(config_block).embedded(2)


def config_sequence(config_block: Block) -> int:
    """The number of config updates since the channel's creation."""
    return _config(config_block).number(1)


def last_update(config_block: Block) -> Message:
    """The `common.ConfigUpdateEnvelope` from which the config results."""
    return _config_envelope(config_block).embedded(2).message(1).message(2)


def _config(config_block: Block) -> Message:
    return _config_envelope(config_block).embedded(1)


def _config_envelope(config_block: Block) -> Message:
    return Message(config_block.envelope(0).data)


def _orderer_group(config_block: Block) -> Message:
    return _entry(channel_group(config_block), 2, "Orderer")


def _orderer_value(config_block: Block, key: str) -> Message:
    return _entry(_orderer_group(config_block), 3, key).message(2)


def batch_timeout(config_block: Block) -> float:
    """Returns the batch timeout of a config block, in seconds."""
    value = _orderer_value(config_block, "BatchTimeout").text(1)
    seconds = {"h": 3600.0, "m": 60.0, "s": 1.0, "ms": 1e-3, "us": 1e-6, "\u00b5s": 1e-6, "ns": 1e-9}
    return sum(float(number) * seconds[unit] for number, unit in re.findall(r"([\d.]+)(h|ms|m|s|us|\u00b5s|ns)", value))


def _entry(message: Message, field: int, key: str) -> Message:
    """The value of a key in a map. The last entry for a key replaces the others."""
    entries = map(Message, reversed(message.all(field)))
    return next((entry.embedded(2) for entry in entries if entry.text(1) == key), Message(b""))
