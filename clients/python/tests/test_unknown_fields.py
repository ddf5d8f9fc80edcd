"""Inserts unknown fields at random positions of each kind of message that a client reads from a node."""

import random
import unittest
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any
from unittest.mock import patch

from ordain_client.config import ChannelConfig
from ordain_client.messages import (
    Block,
    Message,
    _read_varint,
    batch_timeout,
    bft_consenters,
    config_sequence,
    encode,
    orderer_orgs,
    raft_entries,
)
from ordain_client.orderer import Orderer
from ordain_client.saved import Content
from ordain_client.statuses import Answer
from ordain_client.transaction import transactions

from .fixtures import BFT, RAFT, ROOT, client_with
from .updates import BATCH_SIZE, updated

UNKNOWN = ["9806ff01", "99060102030405060708", "9a06020801", "9b06080112000b0c9c06", "9d0601020304", "f8ffffff0f00"]
"""Field 99 with each wire type, and the greatest field number. The group contains fields with known numbers."""
MISTYPED = ["0d01020304", "110102030405060708"]
"""No known field has a fixed size, so Fabric skips these too."""
SEEDS = range(20)

Schema = Mapping[int | bytes, Any]
"""The fields that contain messages. A map entry may instead select the schema of its value by its key."""
BLOCK: Schema = {1: {}, 2: {}, 3: {1: {2: {}}}}
HEADER: Schema = {1: {3: {}}, 2: {}}
VALUE: Schema = {
    b"MSP": {2: {2: {8: {}, 11: {2: {}, 3: {}, 4: {}, 5: {}}}}},
    b"Orderers": {2: {1: {}}},
    **{key: {2: {}} for key in (b"BatchTimeout", b"ConsensusType", b"Endpoints")},
    b"Capabilities": {2: {1: {}}},
}
GROUP: dict[int | bytes, Any] = {3: VALUE, 4: {2: {2: {2: {}}}}}
GROUP[2] = {2: GROUP}


def fields(content: bytes) -> Iterator[tuple[int, bytes, bytes | None]]:
    """Yields the number, the encoding and any length-delimited value of each field."""
    while content:
        tag, at = _read_varint(content, 0)
        value, at = _read_varint(content, at)
        end = at + value if tag & 7 else at
        yield tag >> 3, content[:end], content[at:end] if tag & 7 else None
        content = content[end:]


def extended(content: bytes, schema: Schema, chance: random.Random) -> bytes:
    if (key := Message(content).bytes(1)) in schema:
        schema = {2: schema[key]}
    parts = [
        encode({number: extended(value, schema[number], chance)}) if value and number in schema else encoded
        for number, encoded, value in fields(content)
    ]
    for unknown in chance.sample(UNKNOWN + MISTYPED, 2):
        parts.insert(chance.randint(0, len(parts)), bytes.fromhex(unknown))
    return b"".join(parts)


def recorded(chain: str) -> bytes:
    return sorted((ROOT / "tests/vectors/ecdsa/chain" / chain).glob("o1-*.block"))[1].read_bytes()


class UnknownFieldTest(unittest.TestCase):
    def assert_ignored(self, content: bytes, schema: Schema, read: Callable[[bytes], object]) -> None:
        expected = read(content)
        for seed in SEEDS:
            self.assertEqual(read(extended(content, schema, random.Random(seed))), expected, f"seed {seed}")

    def test_broadcast_responses_keep_their_meaning(self) -> None:
        for response in (encode({1: 200, 12: 1, 13: 7, 14: 3}), encode({1: 503, 2: "no Raft leader"})):
            self.assert_ignored(response, {}, lambda one: [Answer.read(one, mode) for mode in (False, True)])

    def test_statements_and_statuses_keep_their_meaning(self) -> None:
        def read(response: bytes) -> object:
            with client_with() as client, patch.object(Orderer, "_call", lambda *_, **__: iter([response])):
                orderer = client._chain.orderers[0]
                return orderer.sign_statement(b""), list(orderer.deliver(b"", 1))

        self.assert_ignored(encode({1: 200, 2: "node", 3: "signature"}), {}, read)

    def test_delivered_blocks_stay_valid(self) -> None:
        def read(response: bytes) -> object:
            with client_with() as client, patch.object(Orderer, "_call", lambda *_, **__: iter([response])):
                (block,) = client._chain.orderers[0].deliver(b"", 1)
            self.assertTrue(block.has_its_data() and block.is_well_formed())
            self.assertTrue(any(ChannelConfig(chain[0]).has_signed(block) for chain in (BFT, RAFT)))
            return block.hash(), block.last_config

        for chain in ("bft-four", "raft-three"):
            self.assert_ignored(encode({2: recorded(chain)}), {2: BLOCK}, read)

    def test_transactions_keep_their_content(self) -> None:
        def read(entry: bytes) -> object:
            return Content.read(entry), list(transactions("raft-three", replace(RAFT[1], entries=[entry])))

        self.assert_ignored(RAFT[1].entries[0], {1: {1: HEADER}}, read)

    def test_configs_keep_their_content(self) -> None:
        def read(entry: bytes) -> object:
            block = replace(RAFT[0], entries=[entry])
            config = ChannelConfig(block)
            orgs = [(msp.all(9), endpoints.all(1)) for msp, endpoints in orderer_orgs(block)]
            consenters = bft_consenters(block), [one.bytes(1) for one in raft_entries(block)]
            has_signed = [config.has_signed(chain[1]) for chain in (BFT, RAFT)]
            self.assertIn(True, has_signed)
            return config.channel, config_sequence(block), batch_timeout(block), orgs, consenters, has_signed

        for chain in (BFT, RAFT):
            self.assert_ignored(chain[0].entries[0], {1: {1: HEADER, 2: {1: {2: GROUP}}}}, read)

    def test_config_updates_stay_authorised(self) -> None:
        def read(entry: bytes) -> object:
            block = Block(1, b"", b"", [entry], 1, Message(b""))
            return ChannelConfig(block).verify_update(ChannelConfig(RAFT[0])).has_unverified_change

        # The values and policies are compared with the update's, which are signed.
        group: dict[int | bytes, Any] = {3: {2: {}}, 4: {2: {2: {}}}}
        group[2] = {2: group}
        (entry,) = updated(RAFT[0], BATCH_SIZE)
        self.assert_ignored(entry, {1: {2: {1: {2: group}, 2: {1: {2: {2: {}}}}}}}, read)
