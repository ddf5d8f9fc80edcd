"""Trust follows from the number of keys that a forger needs (docs/spec/proofs.md §4)."""

import json
import unittest
from dataclasses import replace
from hashlib import sha256

from ordain_client import InvalidProofError, UnavailableError, UntrustedError, verify_proof
from ordain_client.certificate import Certificate
from ordain_client.messages import Block, Message, encode
from ordain_client.signer import read_identity

from .fixtures import BFT, ORDERERS, ROOT, trust
from .updates import at, config_entry, rewritten

VECTORS = ROOT / "tests/vectors"


def with_sole_consenter() -> Block:
    config = Message(BFT[0].entries[0]).message(1).message(2).message(1)
    keep_first = at("Orderer/Orderers", rewritten(lambda listed: encode({1: Message(listed).all(1)[0]})))
    entry = config_entry("bft-four", encode({2: keep_first(config.bytes(2))}), b"")
    return replace(BFT[0], entries=[entry], data_hash=sha256(entry).digest())


def signed_by_first(genesis: Block, entries: list[bytes]) -> Block:
    block = Block(1, genesis.hash(), sha256(b"".join(entries)).digest(), entries, 0, Message(b""))
    identity, header = read_identity("OrdererMSP", ORDERERS / "orderers/o1.ord.vec.test/msp"), encode({1: 1})
    signature = encode({2: identity.sign(header + block.header_bytes()), 3: header})
    return replace(block, metadata=Message(encode({2: signature})))


class KeysTest(unittest.TestCase):
    def test_proofs_have_the_times_of_the_sdk(self) -> None:
        cases = [one for one in json.loads((VECTORS / "proofs/cases.json").read_text()) if "time-" in one["name"]]
        self.assertTrue(cases)
        for case in cases:
            arguments = (VECTORS / f"proofs/{case['name']}.proof").read_bytes(), case["genesis"]
            with self.subTest(case["name"]):
                if not (expected := case["proven"]):
                    self.assertRaises(InvalidProofError, verify_proof, *arguments)
                    continue
                proven = verify_proof(*arguments)
                millis = proven.ordered_no_later_than and round(proven.ordered_no_later_than.timestamp() * 1000)
                self.assertEqual(millis, expected["ordered_no_later_than"])
                self.assertEqual(proven.is_time_bft, expected["is_time_bft"])
                if proven.is_bft:
                    strict = verify_proof(*arguments, require_bft=True)
                    self.assertEqual(bool(strict.ordered_no_later_than), proven.is_time_bft)

    def test_proofs_get_the_verdicts_of_the_sdk(self) -> None:
        cases = [one for one in json.loads((VECTORS / "proofs/cases.json").read_text()) if "keys-" in one["name"]]
        self.assertTrue(cases)
        for case in cases:
            arguments = (VECTORS / f"proofs/{case['name']}.proof").read_bytes(), case["genesis"]
            with self.subTest(case["name"]):
                if not case["proven"]:
                    self.assertRaises(InvalidProofError, verify_proof, *arguments)
                elif case["proven"]["is_bft"]:
                    self.assertTrue(verify_proof(*arguments, require_bft=True).is_bft)
                else:
                    self.assertFalse(verify_proof(*arguments).is_bft)
                    self.assertRaisesRegex(InvalidProofError, "one orderer", verify_proof, *arguments, require_bft=True)

    def test_lists_revoke_exactly_as_on_the_orderers(self) -> None:
        for case in json.loads((VECTORS / "revocations/cases.json").read_text()):
            ca, certificate = (Certificate(case[name].encode()) for name in ("ca", "certificate"))
            self.assertTrue(ca.has_issued(certificate))
            for one in case["lists"]:
                with self.subTest((case["key"], one["what"])):
                    self.assertEqual(ca.has_revoked(certificate, bytes.fromhex(one["der"])), one["revokes"])

    def test_block_of_a_former_sole_consenter_needs_two_of_four(self) -> None:
        genesis = with_sole_consenter()
        real, forged = ([genesis, signed_by_first(genesis, BFT[1].entries * count)] for count in (1, 2))
        real.append(replace(BFT[0], number=2, last_config=2))
        known = trust(forged, real, genesis)
        self.assertRaises(UnavailableError, known.learn, {0: forged[-1]}, 4)
        known.learn({0: forged[-1], 1: real[-1]}, 4)
        self.assertRaisesRegex(UntrustedError, "1 orderers confirm block 1", known.check, forged[1], 0)
        known.check(real[1], 1)

    def test_former_sole_consenter_cannot_withdraw_its_claim_of_growth(self) -> None:
        genesis = with_sole_consenter()
        forged = [genesis, signed_by_first(genesis, BFT[1].entries), replace(BFT[0], number=2, last_config=2)]
        known = trust(forged, [genesis, BFT[1]], genesis)
        known.learn({0: forged[2]}, 4)
        self.assertRaises(UnavailableError, known.learn, {0: forged[1]}, 4)
        self.assertRaisesRegex(UntrustedError, "1 orderers confirm block 1", known.check, forged[1], 0)

    def test_current_sole_consenter_needs_no_confirmation(self) -> None:
        genesis = with_sole_consenter()
        blocks = [genesis, signed_by_first(genesis, BFT[1].entries)]
        known = trust(blocks, [], genesis)
        known.learn({0: blocks[-1]}, 1)
        known.check(blocks[-1], 0)
