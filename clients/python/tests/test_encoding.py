"""Unusual encodings that orderers accept."""

import json
import unittest
from dataclasses import replace

from ordain_client import InvalidProofError, verify_proof
from ordain_client.messages import Message, bft_consenters, encode

from .fixtures import BFT, ROOT, config_block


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


class CanonicalEntryTest(unittest.TestCase):
    VECTORS = ROOT / "tests/vectors"

    def test_config_entry_is_exempt_only_from_the_signature(self) -> None:
        for case in json.loads((self.VECTORS / "entries/cases.json").read_text()):
            block = replace(BFT[1], entries=list(map(bytes.fromhex, case["entries"])))
            self.assertEqual(block.is_well_formed(), case["well_formed"], case["what"])

    def test_proofs_with_a_joined_config_are_rejected(self) -> None:
        trusted = {one["name"]: one["genesis"] for one in json.loads((self.VECTORS / "proofs/cases.json").read_text())}
        for name, reason in [
            ("joined-config", "config block 2 is malformed"),
            ("joined-config-split", "config block 2 is malformed"),
            ("joined-config-before-start", "contains a config"),
        ]:
            proof = (self.VECTORS / f"proofs/{name}.proof").read_bytes()
            self.assertRaisesRegex(InvalidProofError, reason, verify_proof, proof, trusted[name])
