"""trust.py : tests the package's block verification and refusals with four members, of which the first is faulty."""

import hashlib
import json
import math
import unittest
from dataclasses import replace
from pathlib import Path
from tempfile import NamedTemporaryFile
from unittest.mock import patch

from ordain_client import Client, RefusedError, UnavailableError, UnknownOutcomeError, UntrustedError
from ordain_client.messages import Block, Message, bft_consenters, encode
from ordain_client.orderer import Answer, Orderer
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

    def test_block_after_a_gap_needs_two_of_four(self) -> None:
        others = [BFT[0], *(replace(block, previous_hash=bytes(32)) for block in BFT[1:])]
        with self.assertRaisesRegex(UntrustedError, "1 orderers confirm"):
            trust(BFT, others, BFT[0]).check(BFT[3], 0)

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


def config_block(config: bytes, kind: int = 1, padding: bytes = b"") -> Block:
    payload = encode({1: encode({1: encode({1: kind})}), 2: config}) + padding
    return replace(BFT[0], entries=[encode({1: payload, 2: b"signature"})])


class EncodingTest(unittest.TestCase):
    """Orderers accept all of these encodings, and a faulty leader can choose among them."""

    CONFIG = Message(BFT[0].entries[0]).message(1).bytes(2)

    def test_overwritten_map_entry_is_ignored(self) -> None:
        root = encode({2: encode({1: "Orderer", 2: b""})}) + Message(self.CONFIG).message(1).bytes(2)
        self.assertEqual(len(bft_consenters(config_block(encode({1: encode({2: root})})))), 4)

    def test_parts_of_an_embedded_message_are_merged(self) -> None:
        block = config_block(self.CONFIG + encode({1: encode({2: b""})}), padding=encode({1: b""}))
        self.assertEqual(len(bft_consenters(block)), 4)

    def test_header_type_has_32_bits(self) -> None:
        self.assertTrue(config_block(self.CONFIG, kind=2**32 + 1).is_config())

    def test_groups_and_mistyped_fields_are_skipped(self) -> None:
        for unknown in ("1b0a001b1c1c", "0d00000000"):
            self.assertTrue(replace(BFT[1], entries=[BFT[1].entries[0] + bytes.fromhex(unknown)]).is_well_formed())
        self.assertEqual(Message(encode({1: 7}) + encode({1: b""})).number(1), 7)
        for unbalanced in ("1b", "1c1b"):
            self.assertRaises(ValueError, Message, bytes.fromhex(unbalanced))


FORBIDDEN, PAUSED, ACCEPTED = Answer(403, "forbidden"), Answer(503, "intake is paused"), Answer(200, "")


def submit(*answers: Answer) -> None:
    """Submits to members that respond with `answers` and order nothing. No connection is opened."""
    vectors = (Path(__file__).parent / "../../vectors/ecdsa").resolve()
    msp = vectors / "crypto/ordererOrganizations/ord.vec.test/orderers/o1.ord.vec.test/msp"
    by_address = {f"127.0.0.1:{port}": answer for port, answer in enumerate(answers, 1)}
    connection = {
        "channel": "bft-four",
        "identity": {"msp_id": "OrdererMSP", "msp": str(msp)},
        "orderers": [{"address": address} for address in by_address],
    }
    with (
        NamedTemporaryFile("w") as file,
        patch.object(Orderer, "submit", lambda orderer, _: by_address[orderer.address]),
        patch.object(Orderer, "deliver", lambda *_: iter(BFT[:1])),
    ):
        print(json.dumps(connection), file=file, flush=True)
        with Client(file.name, patience=2) as client:
            client.submit("an order")


class RefusalTest(unittest.TestCase):
    def test_refusal_needs_two_of_four(self) -> None:
        with self.assertRaises(RefusedError):
            submit(FORBIDDEN, FORBIDDEN, FORBIDDEN, FORBIDDEN)
        for others in (ACCEPTED, PAUSED):
            with self.assertRaises(UnknownOutcomeError):
                submit(FORBIDDEN, others, others, others)

    def test_unknown_outcome_of_one_member_is_followed_by_a_resend(self) -> None:
        with (
            patch("ordain_client.client.SETTLE", 0.01),
            patch.object(Client, "_batch_timeout", lambda _: 0.0),
            self.assertRaisesRegex(UnknownOutcomeError, "forbidden"),
        ):
            submit(Answer(503, "outcome unknown", math.inf), FORBIDDEN, FORBIDDEN, FORBIDDEN)


unittest.main()
