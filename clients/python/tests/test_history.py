"""Long config histories."""

import unittest
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

from ordain_client import (
    RefusedError,
    UntrustedError,
)
from ordain_client.config import ChannelConfig
from ordain_client.config_file import ConfigFile
from ordain_client.history import History
from ordain_client.messages import Block
from ordain_client.trust import Trust

from .fixtures import ORDERERS, RAFT, signed, trust
from .updates import BATCH_SIZE, CLOSE, NODES_ONLY, updated


def long_history(height: int, salt: bytes = b"") -> list[Block]:
    """A Raft chain in which every odd block is a config block."""
    blocks = [RAFT[0]]
    for number in range(1, height):
        entries = updated(blocks[blocks[-1].last_config], BATCH_SIZE) if number % 2 else RAFT[1].entries
        data_hash = sha256(b"".join(entries)).digest()
        block = Block(number, salt, data_hash, entries, number - 1 + number % 2, RAFT[1].metadata)
        blocks.append(signed(block, ORDERERS / "orderers/o1.ord.vec.test/msp"))
    return blocks


class HistoryTest(unittest.TestCase):
    def test_long_history_needs_few_round_trips(self) -> None:
        for height, first, distance in [(1001, 1, 1), (2001, 1, 2), (50_000, 7, 47), (50_000, 20_000, 1)]:
            for is_pruned in (False, True):
                with self.subTest((first, distance, is_pruned)):
                    configs = range(first, first + 1000 * distance, distance)
                    self.assertLess(self.round_trips(height, configs, is_pruned), 200)

    def round_trips(self, height: int, configs: range, is_pruned: bool) -> int:
        required = []

        def fetch(number: int, is_optional: bool) -> Block:
            if is_pruned and number not in configs and number + 1 not in configs and number < height - 1:
                raise RefusedError("pruned", status=404)
            required.extend([] if is_optional else [number])
            named = min(number - (number - configs.start) % configs.step, configs[-1]) if number >= configs.start else 0
            return replace(RAFT[number not in configs], number=number, last_config=named)

        self.assertEqual([block.number for block in History(1, height - 1, fetch, lambda: None)], list(configs))
        return len(required)

    def test_next_client_continues_from_the_saved_config_of_its_chain(self) -> None:
        def requests(blocks: list[Block], *others: list[Block]) -> int:
            fetched: list[int] = []

            def fetch(node: int, number: int) -> Block:
                fetched.append(number)
                return [blocks, *others][node][number]

            believing = Trust(range(1 + len(others)), RAFT[0], fetch, file=file)
            believing.learn({0: blocks[-1]}, 1)
            believing.check(blocks[-1], 0)
            self.assertRaises(UntrustedError, believing.check, replace(blocks[-1], previous_hash=b"forged"), 0)
            return len(fetched)

        with TemporaryDirectory() as folder:
            file = ConfigFile(RAFT[0], Path(folder, "genesis.block"), [], "signed")
            blocks = long_history(105)
            self.assertGreater(requests(blocks[:101]), 40)
            self.assertLess(requests(blocks), 10)
            # A checkpoint with unverified updates does not count if most nodes have another block.
            ConfigFile(RAFT[0], Path(folder, "genesis.block"), []).write(blocks[-2], [], may_roll_back=True)
            Path(folder, "genesis.block.signed").write_bytes(Path(folder, "genesis.block.latest").read_bytes())
            self.assertLess(requests(blocks, blocks, blocks), 10)
            self.assertGreater(requests(blocks, *[long_history(105, b"honest")] * 2), 40)
            self.assertLess(requests(blocks), 10)
            for other in (blocks[:91], long_history(105, b"recovered")):
                self.assertGreater(requests(other), 40)
                self.assertLess(requests(other), 10)

    def test_invalid_config_in_a_long_history_is_rejected(self) -> None:
        blocks = long_history(21)
        blocks[9] = replace(blocks[9], previous_hash=b"forged")
        self.assertRaisesRegex(UntrustedError, "block 9 lacks", trust(blocks, blocks, RAFT[0]).check, blocks[-1], 0)

    def test_policy_decides_who_signs_blocks(self) -> None:
        by_admin = signed(RAFT[1], ORDERERS / "users/Admin@ord.vec.test/msp")
        for change, expected in ((BATCH_SIZE, [True, True]), (NODES_ONLY, [True, False]), (CLOSE, [False, False])):
            config = ChannelConfig(replace(RAFT[0], entries=updated(RAFT[0], change)))
            self.assertEqual([config.has_signed(block) for block in (RAFT[1], by_admin) * 2], expected * 2)
