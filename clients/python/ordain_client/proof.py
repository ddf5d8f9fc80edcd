"""Offline verification of the proofs that `ordain proof` writes (docs/spec/proofs.md)."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from hashlib import sha256

from .certificate import Certificate, subject, unpadded
from .config import INVALID, BareIdentity, ChannelConfig
from .errors import ClientError
from .messages import Block, Envelope, Message, encode
from .msp import GROUPS, ORDERER, Identity, child
from .signer import transaction_id
from .transaction import EPOCH, stated_time

MAGIC, MAGIC_2, MAGIC_3 = b"ordain proof 1\n", b"ordain proof 2\n", b"ordain proof 3\n"
"""Version 1 starts at the genesis block, and version 2 at a later config. Version 3 has timed statements."""
TIMES = range(1, 253_370_764_800_000)
"""The valid times of a statement, in milliseconds since the Unix epoch."""
PROOF_BYTES_MAX = 256 << 20
HASH_BYTES = 32
MALFORMED = "the file is corrupt, or is not a proof of format version 1, 2 or 3"
NOT_BFT = "one orderer's key is enough to make the proof: its config is not BFT, or has fewer than four consenters"
NO_ORDERER_ROLE = (
    "the organisations that vouch for the proof do not define the orderer OU, so any of their users could have made it"
)

# The fields of each message: a number, bytes, a list of bytes, or a list of messages.
SIGNATURE = {1: bytes, 2: bytes}
STATEMENT = {1: bytes, 2: bytes, 3: int}
IDENTIFIER_HEADER, SIGNATURE_HEADER = {1: int, 2: bytes}, {1: bytes, 2: bytes}
CONFIG = {1: bytes, 2: SIGNATURE, 3: int, 4: bytes, 5: bytes}
WHOLE_BLOCK = {1: bytes, 2: SIGNATURE, 3: bytes, 4: list, 5: bytes}
PROOF = {1: CONFIG, 2: int, 3: int, 4: bytes, 5: STATEMENT, 6: WHOLE_BLOCK, 7: bytes}


class InvalidProofError(ClientError):
    """The proof does not verify against the trusted block. Do not rely on it."""


@dataclass(frozen=True)
class ProofSigner:
    """A member of the channel whose signature was verified."""

    msp_id: str
    subject: str


@dataclass(frozen=True)
class Proven:
    """The facts that a valid proof establishes."""

    channel: str
    block: int
    index: int
    tx_id: str
    signer: ProofSigner
    data: bytes
    orderers: list[ProofSigner]
    """The orderers that vouch for the position."""
    is_bft: bool
    """Whether one orderer's key cannot make such a proof: more than f of at least four BFT consenters vouch."""
    config_block: int
    config_hash: str
    """Header hash of the last config block. Keys that this config rejects cannot forge a proof with this hash."""
    discloses_block: bool
    time: datetime | None = None
    """The time that the signer has stated. Orderers do not check it."""
    lacks_orderer_role: bool = False
    """Whether a user could have made the proof, because the vouching organisations do not define the orderer OU."""
    ordered_no_later_than: datetime | None = None
    """The time by which the orderers had given the transaction its position, if enough of them state one."""
    is_time_bft: bool = False
    """Whether one orderer cannot have backdated that time: the proof is BFT, and so is the config of the block."""


def verify_proof(
    proof: bytes, genesis: bytes | str, *, require_bft: bool = False, config_hash: bytes | str | None = None
) -> Proven:
    """Verifies the content of a proof file, without a network or a clock. Raises InvalidProofError.

    `genesis` is the trusted genesis block, or a later trusted config block that the proof contains. `config_hash` is
    the config block at which the proof must end. Each is the content of the block, or its header hash as bytes or
    hexadecimal digits. `require_bft` rejects a proof for which one orderer's key is sufficient, and removes a time
    that one orderer may have chosen.
    """
    if not isinstance(proof, bytes) or not isinstance(genesis, bytes | str):
        raise TypeError("proof must be the bytes of the file, and genesis the bytes of the block or its hash")
    trusted = _config_hash(genesis, "genesis")
    required = None if config_hash is None else _config_hash(config_hash, "config_hash").hex()
    try:
        proven = verify(proof, trusted)
    except INVALID as error:
        raise InvalidProofError(f"the proof is invalid: {error}") from error
    if require_bft and not proven.is_bft:
        raise InvalidProofError(NOT_BFT)
    if require_bft and not proven.is_time_bft:
        proven = replace(proven, ordered_no_later_than=None)
    if required not in (None, proven.config_hash):
        raise InvalidProofError(f"the proof ends at a config with the hash {proven.config_hash}, not {required}")
    if proven.lacks_orderer_role:
        warnings.warn(NO_ORDERER_ROLE, RuntimeWarning, stacklevel=2)
    return proven


def _config_hash(argument: bytes | str, name: str) -> bytes:
    try:
        content = bytes.fromhex(argument) if isinstance(argument, str) else argument
        if len(content) == HASH_BYTES:
            return content
        block = Block.read(content)
        _require(block.is_config(), "not a config block")
        return block.hash()
    except ValueError as error:
        raise ValueError(f"{name} must be the content of a config block, or the 64 digits of its hash") from error


def _require(condition: object, reason: str) -> None:
    if not condition:
        raise ValueError(reason)


def write(file: Message) -> bytes:
    """The content of the file with this `Proof` message."""
    magic = MAGIC_3 if any(_times(file)) else MAGIC_2 if _starts_later(file) else MAGIC
    return magic + _canonical(file, PROOF)


def _times(file: Message) -> list[int]:
    return [Message(one).number(3) for one in file.all(5)]


def _starts_later(file: Message) -> bool:
    return Message(b"".join(file.all(1)[:1])).number(3) > 0


def _read(proof: bytes) -> Message:
    _require(proof.startswith((MAGIC, MAGIC_2, MAGIC_3)) and len(proof) <= PROOF_BYTES_MAX, MALFORMED)
    file = Message(proof[len(MAGIC) :])
    _require(write(file) == proof and file.all(1) and file.number(2), MALFORMED)
    _require(len(file.all(6)) == (0 if file.all(5) else 1), MALFORMED)
    _require(len(file.bytes(7)) == (HASH_BYTES if _starts_later(file) and file.all(5) else 0), MALFORMED)
    _require(not any(times := _times(file)) or all(time in TIMES for time in times), MALFORMED)
    first = Message(file.all(1)[0])
    _require(not (first.bytes(1) or first.all(2)), MALFORMED)
    return file


def _canonical(message: Message, schema: Mapping[int, object]) -> bytes:
    parts = []
    for field, kind in schema.items():
        if isinstance(kind, dict):
            parts += [encode({field: _canonical(Message(inner), kind)}) for inner in message.all(field)]
        elif kind is list:
            parts += [encode({field: inner}) for inner in message.all(field)]
        elif value := message.number(field) if kind is int else message.bytes(field):
            parts.append(encode({field: value}))
    return b"".join(parts)


def _block(number: int, previous_hash: bytes, entries: list[bytes]) -> Block:
    return Block(number, previous_hash, sha256(b"".join(entries)).digest(), entries, 0, Message(b""))


def _config_block(record: Message) -> Block:
    return _block(record.number(3), record.bytes(4), [record.bytes(5)])


@dataclass(frozen=True)
class _Witnesses:
    """Distinct orderers whose signatures are sufficient under one config."""

    orderers: list[Identity]
    is_bft: bool
    """Whether that config has the consensus type BFT."""
    needs_several_keys: bool
    time: int = 0
    """The time that their statements prove, or 0."""


class VerifiedConfig:
    """A config block of a proof. The constructor trusts it, and `successor` verifies the next one."""

    def __init__(self, record: Message) -> None:
        self.block = _config_block(record)
        _require(self.block.is_well_formed(), f"config block {self.block.number} is malformed")
        self.config = ChannelConfig(self.block)
        self.is_bft = bool(self.config.consenters)
        self.needs_several_keys = self.config.keys_for_proof > 1
        """Whether one orderer's key can neither vouch under this config, nor have invented its consenters."""
        self.witnesses = _Witnesses([], self.is_bft, self.needs_several_keys)
        """The orderers that signed the block."""
        self.may_end_proof = True
        """False for a Raft or solo config whose update changes nothing."""

    def successor(self, record: Message) -> VerifiedConfig:
        """Verifies the config that follows this one."""
        new = VerifiedConfig(record)
        name = f"config block {new.block.number}"
        new.witnesses = self.block_witnesses(new.block, new.block.number, record)
        update = new.config.verify_update(self.config)
        # Otherwise one Raft organisation could invent the consenters of a BFT config.
        is_unverified = child(new.config.root, GROUPS, b"Orderer") in update.unverified
        _require(self.is_bft or not (new.is_bft and is_unverified), f"{name} is an unverified migration to BFT")
        new.needs_several_keys &= self.needs_several_keys or not is_unverified
        new.may_end_proof = update.changes_config or self.is_bft
        return new

    def block_witnesses(self, block: Block, last_config: int, signed: Message) -> _Witnesses:
        """Verifies the value and the signatures of a block, which are the first two fields of `signed`."""
        name, value, signatures = f"block {block.number}", signed.bytes(1), list(map(Message, signed.all(2)))
        # The signed bytes do not mark the end of the value, which could be moved to the start of every header.
        schema = IDENTIFIER_HEADER if self.is_bft else SIGNATURE_HEADER
        has_canonical = any(_canonical(one.message(1), schema) == one.bytes(1) for one in signatures)
        _require(has_canonical, f"no signature of {name} has a canonical header")
        named = signed.message(1).embedded(1).number(1) if value else last_config
        _require(named == last_config, f"{name} does not name config block {last_config}")
        signers = (self.block_signer(block, value, one.bytes(1), one.bytes(2)) for one in signatures)
        witnesses = self._witnesses(signers, name)
        if self.is_bft:
            slot = b"".join(encode({2: encode({2: one.bytes(2), 3: one.bytes(1)})}) for one in signatures)
            is_sufficient = self.config.has_signed(replace(block, metadata=Message(encode({1: value}) + slot)))
        else:
            is_sufficient = self.config.may_sign_blocks(witnesses.orderers)
        _require(is_sufficient, f"the signatures of {name} do not satisfy the channel's policy")
        return witnesses

    def statement(self, file: Message, genesis_hash: bytes) -> str:
        """The lines that all orderers sign alike."""
        return (
            f"genesis {genesis_hash.hex()}\nconfig {self.block.hash().hex()}\n"
            f"block {file.number(2)}\nindex {file.number(3)}\nentry {sha256(file.bytes(4)).hexdigest()}\n"
        )

    def statement_witnesses(self, statement: str, signatures: list[bytes]) -> _Witnesses:
        """Verifies the signatures of a statement. A Raft node that only this package rejects must not void the rest."""
        _require(len(signatures) <= self.config.signatures_max, "the statement has too many signatures")
        signers, times = [], []
        for one in map(Message, signatures):
            signer = self.statement_signer(statement, one)
            bare = BareIdentity(b"", one.message(1).bytes(2))
            text = signed_text(statement, one.bytes(1), one.number(3))
            if signer or self.is_bft or not _if_signed(bare, text, one.bytes(2)):
                signers.append(signer)
                times.append(one.number(3))
        witnesses = self._witnesses(signers, "the statement")
        found, needed = len(witnesses.orderers), self.config.keys_for_proof
        _require(found >= needed, f"the statement has {found} of the {needed} required signatures")
        # One of the earliest times is from a correct orderer, so the others cannot backdate the latest of them.
        return replace(witnesses, time=sorted(times)[needed - 1])

    def block_signer(self, block: Block, value: bytes, header: bytes, signature: bytes) -> Identity | None:
        """Returns the orderer that made a valid signature of the block."""
        fields = Message(header)
        orderer = self.config.consenter(fields.uint32(1)) if self.is_bft else self._node(fields.bytes(1))
        return _if_signed(orderer, value + header + block.header_bytes(), signature)

    def statement_signer(self, statement: str, signature: Message) -> Identity | None:
        """Returns the orderer that made a valid signature of the statement."""
        identity = signature.bytes(1)
        if self.is_bft:
            # A node may have renewed the certificate that the config lists.
            key = Certificate(Message(identity).bytes(2)).key
            consenters = filter(None, map(self.config.consenter, self.config.consenters))
            orderer = next((one for one in consenters if one.certificate.key == key), None)
        else:
            orderer = self._node(identity)
            if orderer and not self.config.may_sign_blocks([orderer]):
                return None
        return _if_signed(orderer, signed_text(statement, identity, signature.number(3)), signature.bytes(2))

    def _node(self, identity: bytes) -> Identity | None:
        """Returns a member of an orderer organisation, unless its MSP shows that it is not an orderer."""
        member = self.config.organisations.orderer(identity)
        return member if member and member.may_be_node() else None

    def _witnesses(self, signers: Iterable[Identity | None], name: str) -> _Witnesses:
        orderers: dict[bytes, Identity] = {}
        for signer in signers:
            if not signer or signer.certificate.key in orderers:
                raise ValueError(f"a signature of {name} is repeated, wrong, or not from an orderer")
            orderers[signer.certificate.key] = signer
        _require(orderers, f"{name} has no signature of an orderer")
        return _Witnesses(list(orderers.values()), self.is_bft, self.needs_several_keys)


def signed_text(statement: str, identity: bytes, time: int = 0) -> bytes:
    """The text that one orderer signs. Only version 2 has a time."""
    version, line = (2, f"time {time}\n") if time else (1, "")
    return f"\0ordain statement {version}\n{statement}{line}signer {sha256(identity).hexdigest()}\n".encode()


def _if_signed(orderer: Identity | None, message: bytes, signature: bytes) -> Identity | None:
    if not orderer or (orderer.certificate.curve_order and signature != unpadded(signature)):
        return None
    return orderer if orderer.has_signed(message, signature) else None


def verify(proof: bytes, trusted_hash: bytes) -> Proven:
    """Like `verify_proof`, but raises one of `INVALID`."""
    file = _read(proof)
    blocks = [_config_block(Message(record)) for record in file.all(1)]
    ordered_under, last = _verify_configs(file, [block.hash() for block in blocks], trusted_hash)
    if file.all(6):
        witnesses = _whole_block_witnesses(file, blocks, last)
    else:
        witnesses = last.statement_witnesses(last.statement(file, file.bytes(7) or blocks[0].hash()), file.all(5))
    payload = file.message(4).message(1)
    channel_header, signature_header = payload.embedded(1).message(1), payload.embedded(1).message(2)
    _require(channel_header.text(4) == last.config.channel, "the transaction names another channel")
    if not (signer := ordered_under.config.organisations.signer(Envelope(file.bytes(4)))):
        raise ValueError(
            f"no X.509 member of config block {ordered_under.block.number} has signed the transaction; "
            "an organisation that is unverified or uses Idemix needs `ordain verify`"
        )
    roles = [orderer.has_role(ORDERER) for orderer in witnesses.orderers]
    # The statements repeat the block's time, which is only as strong as the config that has signed the block.
    # One key can give a config any block number, unless several keys have signed that config too.
    is_config_bft = ordered_under.needs_several_keys and ordered_under.witnesses.needs_several_keys
    is_block_bft = ordered_under.block.number < file.number(2) and is_config_bft
    return Proven(
        channel=last.config.channel,
        block=file.number(2),
        index=file.number(3),
        tx_id=transaction_id(signature_header.bytes(2), signature_header.bytes(1)),
        signer=_named(signer),
        data=payload.bytes(2),
        orderers=list(map(_named, witnesses.orderers)),
        is_bft=witnesses.needs_several_keys,
        config_block=last.block.number,
        config_hash=last.block.hash().hex(),
        discloses_block=bool(file.all(6)),
        time=stated_time(channel_header),
        lacks_orderer_role=not witnesses.is_bft and bool(roles) and not any(roles),
        ordered_no_later_than=EPOCH + timedelta(milliseconds=witnesses.time) if witnesses.time else None,
        is_time_bft=bool(witnesses.time) and witnesses.needs_several_keys and is_block_bft,
    )


def _verify_configs(file: Message, hashes: list[bytes], trusted: bytes) -> tuple[VerifiedConfig, VerifiedConfig]:
    """Returns the config that validates the transaction's signer, and the last config."""
    _require(trusted in hashes, "it starts at a different genesis block or config")
    first, *later = file.all(1)[hashes.index(trusted) :]
    ordered_under = last = VerifiedConfig(Message(first))
    for record in later:
        last = last.successor(Message(record))
        if last.block.number < file.number(2):
            ordered_under = last
    _require(last.may_end_proof, f"config block {last.block.number} changes nothing, so it cannot end a proof")
    return ordered_under, last


def _whole_block_witnesses(file: Message, configs: list[Block], last: VerifiedConfig) -> _Witnesses:
    whole, index = file.message(6), file.number(3)
    others = whole.all(4)
    block = _block(file.number(2), b"", [*others[:index], file.bytes(4), *others[index:]])
    _require(index <= len(others) and block.is_well_formed(), "an entry is malformed")
    # A config block before the trusted one may join a transaction and the config in one entry.
    has_config = bool(others) and any(map(_is_config, block.entries))
    _require(not has_config, f"block {block.number} contains a config among other entries")
    header = _link_headers(whole, block, configs)
    if header.number > last.block.number:
        return last.block_witnesses(header, last.block.number, whole)
    _require(not (whole.bytes(1) or whole.all(2)), MALFORMED)
    return last.witnesses


def _is_config(entry: bytes) -> bool:
    try:
        return Envelope(entry).is_config
    except ValueError:
        return False


def _link_headers(whole: Message, block: Block, configs: list[Block]) -> Block:
    """Rebuilds the headers, which must include `block` and all configs, and returns the last header."""
    first = min(block.number, configs[0].number + 1)
    follows_config = first > configs[0].number
    _require(len(whole.bytes(5)) == (0 if follows_config else HASH_BYTES), MALFORMED)
    header, link, has_block = block, whole.bytes(5) or configs[0].hash(), False
    unlinked, data_hashes = {config.hash() for config in configs[follows_config:]}, whole.bytes(3)
    for number, at in enumerate(range(0, len(data_hashes), HASH_BYTES), first):
        header = replace(header, number=number, previous_hash=link, data_hash=data_hashes[at : at + HASH_BYTES])
        link = header.hash()
        unlinked.discard(link)
        has_block |= (number, header.data_hash) == (block.number, block.data_hash)
    _require(has_block and not unlinked, "a block does not link to the trusted block")
    return header


def _named(member: Identity) -> ProofSigner:
    return ProofSigner(member.msp.id, subject(member.certificate.pem))
