"""trust.py : tests the package's block verification with four members, of which the first is faulty."""

import hashlib
import unittest
from dataclasses import replace
from pathlib import Path

from ordain_client import UnavailableError, UntrustedError
from ordain_client.messages import Block, Message, encode
from ordain_client.trust import Trust


def chain(name: str) -> list[Block]:
    folder = Path(__file__).parent / "../../vectors/ecdsa/chain" / name
    return [Block.read(file.read_bytes()) for file in sorted(folder.glob("o1-*.block"))]


BFT, RAFT = chain("bft-four"), chain("raft-three")


def trust(first: list[Block], others: list[Block], genesis: Block | None) -> Trust[int]:
    return Trust(range(4), genesis, lambda node, number: (others if node else first)[number])


class TrustTest(unittest.TestCase):
    def test_block_needs_the_signatures_of_a_quorum(self) -> None:
        believing = trust(BFT, BFT, BFT[0])
        for block in reversed(BFT):
            believing.check(block, 0)
        slot = BFT[3].metadata
        first, second, _ = (encode({2: signature}) for signature in slot.all(2))
        repeated = Message(encode({1: slot.bytes(1)}) + first + second + second)
        with self.assertRaisesRegex(UntrustedError, "quorum"):
            believing.check(replace(BFT[3], metadata=repeated), 0)

    def test_moved_boundaries_between_entries_are_rejected(self) -> None:
        split = replace(BFT[1], entries=[b"", *BFT[1].entries])
        with self.assertRaisesRegex(UntrustedError, "data"):
            trust(BFT, BFT, BFT[0]).check(split, 0)

    def test_quorum_block_of_another_channel_is_rejected(self) -> None:
        entry = BFT[0].entries[0].replace(b"bft-four", b"bft-five")
        other = [replace(BFT[0], entries=[entry], data_hash=hashlib.sha256(entry).digest())]
        with self.assertRaisesRegex(UntrustedError, "another channel"):
            trust(other, other, other[0]).check(BFT[1], 0)

    def test_raft_is_not_believed_from_one_of_four(self) -> None:
        with self.assertRaises(UnavailableError):
            trust(RAFT, BFT, RAFT[0]).learn({0: RAFT[1]}, 4)

    def test_block_before_a_migration_needs_two_of_four(self) -> None:
        entries = RAFT[1].entries * 2
        forged = replace(RAFT[1], entries=entries, data_hash=hashlib.sha256(b"".join(entries)).digest())
        migrated = [*RAFT[:2], *BFT[2:]]
        believing = trust([RAFT[0], forged], migrated, RAFT[0])
        believing.learn({0: forged, 1: migrated[-1]}, 4)
        with self.assertRaisesRegex(UntrustedError, "1 orderers confirm block 1"):
            believing.check(forged, 0)
        believing.check(RAFT[1], 1)


unittest.main()
