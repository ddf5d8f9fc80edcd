"""Block verification with four members, of which the first is faulty."""

import hashlib
import unittest
from dataclasses import replace

from ordain_client import (
    UnavailableError,
    UntrustedError,
)
from ordain_client.config import ChannelConfig
from ordain_client.messages import Block, Message, encode
from ordain_client.trust import Trust

from .fixtures import BFT, RAFT, USER, trust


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

    def test_raft_block_needs_the_signature_of_an_orderer(self) -> None:
        believing = trust(RAFT, RAFT, RAFT[0])
        for block in reversed(RAFT):
            believing.check(block, 0)
        value, header = RAFT[1].metadata.bytes(1), encode({1: USER.creator})
        by_user = encode({1: header, 2: USER.sign(value + header + RAFT[1].header_bytes())})
        for signature in (b"", RAFT[2].metadata.bytes(2), by_user):
            with self.assertRaisesRegex(UntrustedError, "signature"):
                believing.check(replace(RAFT[1], metadata=Message(encode({1: value, 2: signature}))), 0)

    def test_padded_signatures_count_towards_a_quorum(self) -> None:
        slot = BFT[1].metadata
        padded = (encode({2: one + encode({2: Message(one).bytes(2) + b"x"})}) for one in slot.all(2))
        block = replace(BFT[1], metadata=Message(encode({1: slot.bytes(1)}) + b"".join(padded)))
        self.assertTrue(ChannelConfig(BFT[0]).has_signed(block))

    def test_listed_consenter_counts_even_without_its_ca(self) -> None:
        config = ChannelConfig(BFT[0])
        signer = Message(BFT[1].metadata.bytes(2)).message(3).uint32(1)
        config.consenters[signer] = Message(encode({4: "Org1MSP", 5: config.consenters[signer].bytes(5)}))
        self.assertTrue(config.has_signed(BFT[1]))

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

    def test_block_after_a_gap_needs_two_of_four(self) -> None:
        others = [BFT[0], *(replace(block, previous_hash=bytes(32)) for block in BFT[1:])]
        with self.assertRaisesRegex(UntrustedError, "1 orderers confirm"):
            trust(BFT, others, BFT[0]).check(BFT[3], 0)

    def test_former_endpoint_gives_no_second_vote(self) -> None:
        others = [BFT[0], *(replace(block, previous_hash=bytes(32)) for block in BFT[1:])]
        believing = Trust(range(4), BFT[0], lambda node, number: (others if node > 0 else BFT)[number])
        self.assertRaisesRegex(UntrustedError, "orderers confirm", believing.check, BFT[3], -1)

    def test_invented_configs_are_not_followed(self) -> None:
        fetched = []

        def fetch(node: int, number: int) -> Block:
            if node:
                return BFT[1]
            fetched.append(number)
            return replace(BFT[0], number=number, last_config=number - 1)

        believing = Trust(range(4), BFT[0], fetch)
        self.assertRaises(UntrustedError, believing.check, fetch(0, 99), 0)
        self.assertEqual(fetched, [99, 98])
        believing.learn({0: fetch(0, 99), 1: BFT[0]}, 4)
        self.assertEqual(believing.config_claims(), [(1, 0)])

    def test_last_running_member_needs_hash_links(self) -> None:
        served = list(BFT)

        def fetch(node: int, number: int) -> Block:
            if node:
                raise UnavailableError
            return served[number]

        Trust(range(4), BFT[0], fetch).check(BFT[3], 0)
        served[1] = replace(BFT[1], previous_hash=bytes(32))
        with self.assertRaisesRegex(UntrustedError, "another channel"):
            Trust(range(4), BFT[0], fetch).check(BFT[3], 0)
