"""Builds a proof from the blocks of one orderer and the statements of all (docs/spec/proofs.md)."""

from __future__ import annotations

import math
import secrets
import time
from collections.abc import Iterator
from contextlib import suppress
from copy import copy
from dataclasses import dataclass, field
from functools import partial

from .certificate import unpadded
from .chain import STREAM, Chain, is_not_found
from .config import INVALID, ChannelConfig
from .deadline import Deadline
from .errors import ClientError, RefusedError, UnavailableError, UntrustedError
from .gather import gather_blocking
from .history import SEARCH_TIME_MAX, History
from .messages import Block, HeaderType, Message, Status, encode
from .msp import Identity
from .orderer import SILENCE, Orderer, only_block, seek
from .proof import HASH_BYTES, PROOF_BYTES_MAX, TIMES, Proven, VerifiedConfig, verify, write
from .transaction import Receipt

NODE_ERRORS = (RefusedError, UnavailableError, UntrustedError)
Response = dict[bytes, bytes] | str | ClientError | None
"""A signature by its key, the reason why it is invalid, an error, or None if the orderer lacks the method."""


@dataclass(frozen=True)
class Proof:
    """A proof that was fetched and verified."""

    bytes: bytes = field(repr=False)
    """The content of the proof file."""
    proven: Proven


def fetch_proof(chain: Chain, receipt: Receipt, from_config: int, patience: float, deadline: Deadline) -> Proof:
    """Tries each orderer as the source of the blocks, for up to `patience` seconds while any is unavailable."""
    if from_config and from_config >= deadline.retry_blocking(chain.newest)[1].number + 1:
        raise RefusedError(f"config block {from_config} does not exist", status=Status.NOT_FOUND)
    deadline.start = math.inf  # a long history may take any time, so each later step has its own timeout
    (genesis,) = chain.blocks(0, 1, patience)
    (start,) = chain.blocks(from_config, from_config + 1, patience) if from_config else (genesis,)
    if not start.is_config():
        raise RefusedError(f"block {from_config} is not a config block", status=Status.BAD_REQUEST)

    def attempt() -> Proof:
        errors: list[ClientError] = []
        sources = [(source, True) for source in sorted(chain.orderers, key=lambda orderer: orderer.is_suspect)]
        while sources:
            source, is_strict = sources.pop(0)
            try:
                return _Prover(chain, source, max(patience, STREAM), is_strict).prove(receipt, genesis, start)
            except NODE_ERRORS as error:
                errors.append(error)
            except INVALID as error:
                errors.append(UntrustedError(f"the blocks of {source.address} give no valid proof: {error}"))
                if is_strict and chain.trust.is_bft:  # a quorum may need a consenter that only this package rejects
                    sources.append((source, False))
        raise next((error for error in errors if isinstance(error, UnavailableError)), errors[0])

    return Deadline(patience).retry_blocking(attempt)


def _check_size(size: int) -> None:
    if size > PROOF_BYTES_MAX:
        reason = f"the proof would exceed {PROOF_BYTES_MAX >> 20} MiB; start it at a later config with from_config"
        raise RefusedError(reason, status=Status.REQUEST_ENTITY_TOO_LARGE)


def _record(block: Block) -> bytes:
    return encode({3: block.number, 4: block.previous_hash, 5: b"".join(block.entries)})


class _StrictConfig(ChannelConfig):
    def consenter(self, consenter_id: int) -> Identity | None:
        entry = self.consenters.get(consenter_id)
        return self.organisations.member(encode({1: entry.bytes(4), 2: entry.bytes(5)})) if entry else None


def _strict(config: VerifiedConfig) -> VerifiedConfig:
    """Omits invalid consenters, because `ordain verify` rejects a proof that has the signature of one."""
    strict = copy(config)
    if config.is_bft:
        strict.config = _StrictConfig(config.block)
    return strict


def _signed(block: Block, config: VerifiedConfig, is_strict: bool) -> bytes:
    """Encodes the value of a block's metadata, and those of its signatures that a proof may contain."""
    config = _strict(config) if is_strict else config
    if not config.config.has_signed(block):  # This also limits the number of signatures.
        raise ValueError(f"block {block.number} lacks valid signatures")
    value, valid = block.metadata.bytes(1), dict[bytes, bytes]()
    for signature in map(Message, block.metadata.all(2)):
        header = signature.bytes(3 if config.is_bft else 1)
        # A faulty member may have padded a signature that the quorum needs.
        for form in (unpadded(signature.bytes(2)), signature.bytes(2)):
            if signer := config.block_signer(block, value, header, form):
                valid.setdefault(signer.certificate.key, encode({2: encode({1: header, 2: form})}))
    return encode({1: value}) + b"".join(valid.values())


class _Prover:
    """One attempt. The source is not trusted."""

    def __init__(self, chain: Chain, source: Orderer, timeout: float, is_strict: bool) -> None:
        self._chain, self._source, self._timeout, self._is_strict = chain, source, timeout, is_strict

    def prove(self, receipt: Receipt, genesis: Block, start: Block) -> Proof:
        newest, block = self._block(None), self._block(receipt.block)
        if receipt.index >= len(block.entries):
            raise RefusedError(f"block {receipt.block} has no envelope {receipt.index}", status=Status.NOT_FOUND)
        configs, last = self._configs(start, newest)
        body = configs + encode({2: receipt.block, 3: receipt.index, 4: block.entries[receipt.index]})
        is_bft = last.is_bft
        if statements := self._statements(Message(body), genesis, _strict(last)):
            body += statements + encode({7: genesis.hash() if start.number else b""})
        else:
            # A block after the last config has the signatures of the current orderers.
            end = max(min(newest.number, last.block.number + 1), last.block.number, block.number)
            body += encode({6: self._whole_block(block, receipt.index, start, end, last)})
            if end == last.block.number:
                is_bft = last.witnesses.is_bft
        content = write(Message(body))
        _check_size(len(content))
        proven = verify(content, start.hash())
        if self._chain.trust.is_bft and not is_bft:
            raise UnavailableError("no block follows the migration to BFT yet")
        if proven.tx_id != receipt.tx_id:
            raise ValueError(f"block {receipt.block} has transaction {proven.tx_id} there, not {receipt.tx_id}")
        return Proof(content, proven)

    def _block(self, number: int | None) -> Block:
        request = seek(self._chain.signer, number, number, best_effort=True)
        return only_block(self._source.deliver(request, SILENCE))

    def _config_blocks(self, start: Block, newest: Block) -> Iterator[Block]:
        """Yields the configs after `start`. Needs only blocks that are never pruned."""
        size, verified_at = 0, time.monotonic()

        def check_time() -> None:
            if time.monotonic() - verified_at > max(self._timeout, SEARCH_TIME_MAX):
                raise UnavailableError(f"timed out fetching the configs from {self._source.address}")

        fetch = partial(self._chain.header, self._source)
        for block in History(start.number + 1, newest.last_config, fetch, check_time):
            size += sum(map(len, [*block.entries, block.metadata.bytes(1), *block.metadata.all(2)]))
            _check_size(size)
            yield block
            verified_at = time.monotonic()

    def _configs(self, start: Block, newest: Block) -> tuple[bytes, VerifiedConfig]:
        records, last = [_record(start)], VerifiedConfig(Message(_record(start)))
        for block in self._config_blocks(start, newest):
            records.append(_signed(block, last, self._is_strict) + _record(block))
            last = last.successor(Message(records[-1]))
        if any(number > last.block.number for _, number in self._chain.trust.config_claims()):
            raise UnavailableError(f"{self._source.address} lacks the current config")
        return b"".join(encode({1: record}) for record in records), last

    def _statements(self, file: Message, genesis: Block, last: VerifiedConfig) -> bytes:
        """Encodes enough valid signatures, all with a time or none. Empty if too few orderers can ever sign."""
        signatures = self._collect(file, genesis, last, accepts_time=True)
        enough = _enough_of_one_kind(signatures, last.config.keys_for_proof)
        if signatures and not enough:
            enough = self._collect(file, genesis, last, accepts_time=False)
        return b"".join(encode({5: one}) for one in enough)

    def _collect(self, file: Message, genesis: Block, last: VerifiedConfig, *, accepts_time: bool) -> list[bytes]:
        statement, needed = last.statement(file, genesis.hash()), last.config.keys_for_proof
        data = encode({1: file.number(2), 2: file.number(3), 3: last.block.number, 4: int(accepts_time)})
        request = self._chain.signer.envelope(HeaderType.DELIVER_SEEK_INFO, data, secrets.token_bytes(24))

        def ask(orderer: Orderer) -> Response:
            try:
                response = orderer.sign_statement(request)
            except NODE_ERRORS as error:
                return error
            if not response:
                return None
            # A signature of any other time then fails verification.
            millis = response[2] if accepts_time and response[2] in TIMES else 0
            signature = encode({1: response[0], 2: response[1], 3: millis})
            with suppress(ValueError):
                if signer := last.statement_signer(statement, Message(signature)):
                    return {signer.certificate.key: signature}
            return f"the signature of {orderer.address} is invalid"

        def signatures(results: list[Response]) -> dict[bytes, bytes]:
            return {key: value for result in results if isinstance(result, dict) for key, value in result.items()}

        def is_enough(results: list[Response]) -> bool:
            # A mixture is not enough, or one member could remove the time by responding first without it.
            return bool(_enough_of_one_kind(list(signatures(results).values()), needed))

        orderers = list(self._chain.orderers)
        responses = gather_blocking(orderers, ask, is_enough=is_enough)
        results = list(responses.values())
        if len(valid := signatures(results)) >= needed:
            return list(valid.values())
        # Neither an outage nor faulty members may force the disclosure of the block.
        undecided = sum(isinstance(result, ClientError) and not is_not_found(result) for result in results)
        if len(valid) + undecided < needed and results.count(None) >= min(needed, len(orderers)):
            return []
        errors = "".join(f"; {result}" for result in results if isinstance(result, str | ClientError))
        raise UnavailableError(f"a proof needs the signatures of {needed} orderers, but {len(valid)} signed{errors}")

    def _whole_block(self, block: Block, index: int, start: Block, end: int, last: VerifiedConfig) -> bytes:
        first = min(block.number, start.number + 1)
        _check_size((end - first) * HASH_BYTES)
        request = seek(self._chain.signer, first, end, best_effort=True, headers=True)
        data_hashes, signed = bytearray(), b""
        for number, header in zip(range(first, end + 1), self._source.deliver(request, self._timeout), strict=True):
            data_hashes += header.data_hash[:HASH_BYTES]
            if number == end and number > last.block.number:
                signed = _signed(header, last, self._is_strict)
        others = b"".join(encode({4: entry}) for at, entry in enumerate(block.entries) if at != index)
        link = b"" if first > start.number else block.previous_hash
        return signed + encode({3: bytes(data_hashes)}) + others + encode({5: link})


def _enough_of_one_kind(signatures: list[bytes], needed: int) -> list[bytes]:
    """The timed statements if they are enough, or else the untimed ones, or else none."""
    timed = [one for one in signatures if Message(one).number(3)]
    untimed = [one for one in signatures if one not in timed]
    return next((kind for kind in (timed, untimed) if len(kind) >= needed), [])
