"""Offline verification of the proofs that `ordain proof` writes (docs/spec/proofs.md)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from hashlib import sha256

from .config import UNUSABLE, ChannelConfig, faulty_max, verifies
from .errors import ClientError
from .messages import Block, Message, encode
from .policy import GROUPS, VALUES, Member, Update, children, public_key, satisfies

MAGIC = b"ordain proof 1\n"
PROOF_BYTES_MAX = 256 << 20
HASH_BYTES = 32
MALFORMED = "the file is corrupt, or is not a proof of format version 1"

# The fields of each message: a number, bytes, a list of bytes, or a list of messages.
SIGNATURE = {1: bytes, 2: bytes}
IDENTIFIER_HEADER, SIGNATURE_HEADER = {1: int, 2: bytes}, {1: bytes, 2: bytes}
CONFIG = {1: bytes, 2: SIGNATURE, 3: int, 4: bytes, 5: bytes}
WHOLE_BLOCK = {1: bytes, 2: SIGNATURE, 3: bytes, 4: list}
PROOF = {1: CONFIG, 2: int, 3: int, 4: bytes, 5: SIGNATURE, 6: WHOLE_BLOCK}


class InvalidProofError(ClientError):
    """The proof does not verify against the genesis block. Do not rely on it."""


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
    """Whether more than f members of a BFT channel vouch. Otherwise one orderer's signature was sufficient."""
    config_block: int
    config_hash: str
    """Header hash of the last config block. Keys that were retired before it cannot forge a proof with this hash."""
    discloses_block: bool


def verify_proof(proof: bytes, genesis: bytes | str) -> Proven:
    """Verifies the content of a proof file, without a network or a clock. Raises InvalidProofError.

    `genesis` is the content of the trusted genesis block, or its header hash as bytes or hexadecimal digits.
    """
    if not isinstance(proof, bytes) or not isinstance(genesis, bytes | str):
        raise TypeError("proof must be the bytes of the file, and genesis the bytes of the block or its hash")
    genesis_hash = _genesis_hash(genesis)
    try:
        return _verify(_read(proof), genesis_hash)
    except (*UNUSABLE, LookupError, RecursionError) as error:
        raise InvalidProofError(f"the proof is invalid: {error}") from error


def _genesis_hash(genesis: bytes | str) -> bytes:
    try:
        content = bytes.fromhex(genesis) if isinstance(genesis, str) else genesis
        if len(content) == HASH_BYTES:
            return content
        block = Block.read(content)
        _require(block.number == 0 and block.is_config(), "not a genesis block")
        return block.hash()
    except ValueError as error:
        raise ValueError("genesis must be the content of block 0, or the 64 digits of its header hash") from error


def _require(condition: object, reason: str) -> None:
    if not condition:
        raise ValueError(reason)


def _read(proof: bytes) -> Message:
    _require(proof.startswith(MAGIC) and len(proof) <= PROOF_BYTES_MAX, MALFORMED)
    file = Message(proof.removeprefix(MAGIC))
    _require(MAGIC + _canonical(file, PROOF) == proof and file.all(1) and file.number(2), MALFORMED)
    _require(len(file.all(6)) == (0 if file.all(5) else 1), MALFORMED)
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

    orderers: list[Member]
    is_bft: bool


class _Config:
    """A config block, with the orderers that signed it."""

    def __init__(self, block: Block, witnesses: _Witnesses) -> None:
        self.block, self.witnesses, self._config = block, witnesses, ChannelConfig(block)
        self._envelope = Message(block.entries[0]).message(1).message(2)
        self._sequence, self.root = self._envelope.embedded(1).number(1), self._envelope.embedded(1).embedded(2)
        self._orderer = children(self.root, GROUPS)[b"Orderer"]
        self._is_bft = bool(self._config.consenters)
        listed = children(self._orderer, VALUES)[b"Orderers"].message(2).all(1) if self._is_bft else []
        self._consenters = {
            consenter.uint32(1): Member.find(encode({1: consenter.bytes(4), 2: consenter.bytes(5)}), self._orderer)
            for consenter in map(Message, listed)
        }

    def successor(self, record: Message) -> _Config:
        block, channel = _config_block(record), self.block.channel()
        new = _Config(block, self.block_witnesses(block, block.number, record))
        is_next = block.number > self.block.number and new._sequence == self._sequence + 1
        _require(is_next and block.channel() == channel, f"config block {block.number} is out of order")
        update = Update(new._envelope.embedded(2).message(1).message(2), self.root)
        _require(update.produces(channel, new.root), f"config block {block.number} lacks an authorised update")
        return new

    def block_witnesses(self, block: Block, last_config: int, signed: Message) -> _Witnesses:
        name, value, signatures = f"block {block.number}", signed.bytes(1), list(map(Message, signed.all(2)))
        # The signed bytes do not mark the end of the value, which could be moved to the start of every header.
        schema = IDENTIFIER_HEADER if self._is_bft else SIGNATURE_HEADER
        has_canonical = any(_canonical(one.message(1), schema) == one.bytes(1) for one in signatures)
        _require(has_canonical, f"no signature of {name} has a canonical header")
        named = signed.message(1).embedded(1).number(1) if value else last_config
        _require(named == last_config, f"{name} does not name config block {last_config}")
        claims = (
            (self._block_signer(one.message(1)), value + one.bytes(1) + block.header_bytes(), one.bytes(2))
            for one in signatures
        )
        witnesses = self._witnesses(claims, name)
        if self._is_bft:
            slot = b"".join(encode({2: encode({2: one.bytes(2), 3: one.bytes(1)})}) for one in signatures)
            is_sufficient = self._config.has_signed(replace(block, metadata=Message(encode({1: value}) + slot)))
        else:
            is_sufficient = satisfies(witnesses.orderers, self._orderer, b"BlockValidation")
        _require(is_sufficient, f"the signatures of {name} do not satisfy the channel's policy")
        return witnesses

    def statement_witnesses(self, file: Message, genesis_hash: bytes) -> _Witnesses:
        def statement(signer: bytes) -> bytes:
            return (
                f"\0ordain statement 1\ngenesis {genesis_hash.hex()}\nconfig {self.block.hash().hex()}\n"
                f"block {file.number(2)}\nindex {file.number(3)}\nentry {sha256(file.bytes(4)).hexdigest()}\n"
                f"signer {sha256(signer).hexdigest()}\n"
            ).encode()

        signatures = map(Message, file.all(5))
        claims = ((self._statement_signer(one.bytes(1)), statement(one.bytes(1)), one.bytes(2)) for one in signatures)
        witnesses = self._witnesses(claims, "the statement")
        found, needed = len(witnesses.orderers), faulty_max(len(self._consenters)) + 1
        _require(found >= needed, f"the statement has {found} of the {needed} required signatures")
        return witnesses

    def _block_signer(self, header: Message) -> Member | None:
        return self._consenters.get(header.uint32(1)) if self._is_bft else Member.find(header.bytes(1), self._orderer)

    def _statement_signer(self, identity: bytes) -> Member | None:
        if self._is_bft:
            key = public_key(Message(identity).bytes(2))
            return next((member for member in self._consenters.values() if member and member.key == key), None)
        member = Member.find(identity, self._orderer)
        return member if member and satisfies([member], self._orderer, b"BlockValidation") else None

    def _witnesses(self, claims: Iterable[tuple[Member | None, bytes, bytes]], name: str) -> _Witnesses:
        orderers: dict[bytes, Member] = {}
        for signer, message, signature in claims:
            if not signer or signer.key in orderers or not signer.has_signed(message, signature):
                raise ValueError(f"a signature of {name} is repeated, wrong, or not from an orderer")
            _require(verifies(signer.pem, message, signature), f"a signature of {name} is padded")
            orderers[signer.key] = signer
        _require(orderers, f"{name} has no signature")
        return _Witnesses(list(orderers.values()), self._is_bft)


def _verify(file: Message, genesis_hash: bytes) -> Proven:
    configs = _verify_configs(file, genesis_hash)
    last, is_whole = configs[-1], bool(file.all(6))
    witnesses = _whole_block_witnesses(file, configs) if is_whole else last.statement_witnesses(file, genesis_hash)
    ordered_under = next(config for config in reversed(configs) if config.block.number < file.number(2))
    tx_id, signer = _verify_transaction(file.message(4), ordered_under)
    return Proven(
        channel=last.block.channel(),
        block=file.number(2),
        index=file.number(3),
        tx_id=tx_id,
        signer=_named(signer),
        data=file.message(4).message(1).bytes(2),
        orderers=list(map(_named, witnesses.orderers)),
        is_bft=witnesses.is_bft,
        config_block=last.block.number,
        config_hash=last.block.hash().hex(),
        discloses_block=is_whole,
    )


def _verify_configs(file: Message, genesis_hash: bytes) -> list[_Config]:
    genesis, *later = map(Message, file.all(1))
    _require(not (genesis.bytes(1) or genesis.all(2) or genesis.number(3)), MALFORMED)
    _require(_config_block(genesis).hash() == genesis_hash, "it starts at a different genesis block")
    configs = [_Config(_config_block(genesis), _Witnesses([], is_bft=False))]
    for record in later:
        configs.append(configs[-1].successor(record))
    return configs


def _whole_block_witnesses(file: Message, configs: list[_Config]) -> _Witnesses:
    whole, index, last = file.message(6), file.number(3), configs[-1]
    others = whole.all(4)
    block = _block(file.number(2), b"", [*others[:index], file.bytes(4), *others[index:]])
    _require(index <= len(others) and block.is_well_formed(), "an entry is malformed")
    header = _link_headers(whole.bytes(3), block, configs)
    if header.number > last.block.number:
        return last.block_witnesses(header, last.block.number, whole)
    _require(not (whole.bytes(1) or whole.all(2)), MALFORMED)
    return last.witnesses


def _link_headers(data_hashes: bytes, block: Block, configs: list[_Config]) -> Block:
    """Rebuilds the headers, which must include `block` and all configs, and returns the last header."""
    header, unlinked, has_block = configs[0].block, {config.block.hash() for config in configs[1:]}, False
    for number, at in enumerate(range(0, len(data_hashes), HASH_BYTES), 1):
        header = replace(
            header, number=number, previous_hash=header.hash(), data_hash=data_hashes[at : at + HASH_BYTES]
        )
        unlinked.discard(header.hash())
        has_block |= (number, header.data_hash) == (block.number, block.data_hash)
    _require(has_block and not unlinked, "a block does not link to the genesis block")
    return header


def _verify_transaction(envelope: Message, config: _Config) -> tuple[str, Member]:
    header = envelope.message(1).embedded(1)
    _require(header.message(1).text(4) == config.block.channel(), "the transaction names another channel")
    creator, nonce = header.message(2).bytes(1), header.message(2).bytes(2)
    signer = Member.find(creator, config.root)
    if not signer:
        raise ValueError("the transaction's signer is not an X.509 member of the channel; Idemix needs `ordain verify`")
    _require(signer.has_signed(envelope.bytes(1), envelope.bytes(2)), "the transaction's signature is wrong")
    return sha256(nonce + creator).hexdigest(), signer


def _named(member: Member) -> ProofSigner:
    return ProofSigner(member.msp_id, member.certificate().subject.rfc4514_string())
