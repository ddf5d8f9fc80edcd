"""The verification of config updates in `follow`."""

import json
import unittest
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from ordain_client import Client, UntrustedError
from ordain_client.config import ChannelConfig
from ordain_client.config_file import ConfigFile
from ordain_client.messages import Block, Envelope, HeaderType, Message, encode
from ordain_client.msp import POLICIES
from ordain_client.signer import Signer, read_identity
from ordain_client.trust import Trust

from .fixtures import BFT, RAFT, ROOT, trust
from .test_follow import extended, serving
from .updates import BATCH_SIZE, Author, Change, admin, at, config_entry, rewritten, updated

IMPOSTOR = admin(3, claimed="Org1MSP")
"""Has a certificate of a CA that the channel lacks."""
UNVERIFIABLE = admin(3, claimed="OrdererMSP")
"""To the package, an administrator that only the orderers accept looks the same as an impostor."""
IMPOSTOR_CA = next(IMPOSTOR[1].glob("cacerts/*")).read_bytes()


def with_impostor_ca(value: bytes) -> bytes:
    """Adds the CA, and disables the node OUs."""
    return encode({2: Message(value).bytes(2) + encode({2: IMPOSTOR_CA, 11: encode({1: 0})})})


ADD_CA = at("Application/Org1/MSP", rewritten(with_impostor_ca))
ENTRIES = [
    Signer("raft-three", read_identity(*author), b"").envelope(HeaderType.MESSAGE, b"x", b"nonce")
    for author in (IMPOSTOR, admin(2))
]


def after(blocks: list[Block], change: Change, *authors: Author) -> list[Block]:
    """Appends a config block, and a block with the transactions of IMPOSTOR and of Org2."""
    entries = updated(blocks[blocks[-1].last_config], change, authors)
    return extended(extended(blocks, entries, len(blocks)), ENTRIES, len(blocks))


def senders(client: Client, start: int = 0) -> list[str]:
    return [one.msp_id for one in client.follow(start, until="end", drop_repeats=False)][-2:]


class UpdateTest(unittest.TestCase):
    def assert_senders(self, blocks: list[Block], expected: list[str]) -> None:
        for start in (0, len(blocks) - 2, len(blocks) - 1):
            with serving(blocks) as client:
                self.assertEqual(senders(client, start), expected)

    def assert_rejected(self, blocks: list[Block], reason: str) -> None:
        for start in range(len(blocks)):
            with serving(blocks) as client:
                self.assertRaisesRegex(UntrustedError, reason, senders, client, start)

    def test_authorised_ca_names_its_members(self) -> None:
        self.assert_senders(after(RAFT[:1], ADD_CA, admin(1)), ["Org1MSP", "Org2MSP"])

    def test_update_without_its_organisation_is_rejected(self) -> None:
        for authors in ([], [admin(2)]):
            blocks = after(RAFT[:1], ADD_CA, *authors)
            self.assert_rejected(blocks, "block 1 lacks an authorised update")
            self.assert_rejected(after(blocks, BATCH_SIZE, UNVERIFIABLE), "block 1 lacks an authorised update")

    def test_config_that_differs_from_its_update_is_rejected(self) -> None:
        real, invented = (Message(updated(RAFT[0], one)[0]).message(1).message(2) for one in (BATCH_SIZE, ADD_CA))
        entry = config_entry("raft-three", invented.bytes(1), real.bytes(2))
        self.assert_rejected(extended(RAFT[:1], [entry], 1), "lacks an authorised update")

    def test_policy_with_a_missing_principal_is_rejected(self) -> None:
        policy = encode({1: 1, 2: encode({2: encode({1: 7})})})
        blocks = after(RAFT[:1], at("Orderer/BlockValidation", rewritten(lambda _: policy), POLICIES), UNVERIFIABLE)
        self.assert_rejected(blocks, "block 2 ")

    def test_repeated_config_is_rejected(self) -> None:
        self.assert_rejected(extended(RAFT[:4], RAFT[3].entries, 4), "block 4 is out of order")

    def test_unverified_ca_names_no_sender(self) -> None:
        blocks = after(RAFT[:1], ADD_CA, IMPOSTOR)
        self.assert_senders(blocks, ["", "Org2MSP"])
        self.assert_senders(after(blocks, at("Application/Org1/MSP", rewritten()), IMPOSTOR), ["", "Org2MSP"])

    def test_unverifiable_administrators_do_not_stop_a_stream(self) -> None:
        no_capabilities = at("Capabilities", rewritten(lambda _: b""))
        for change in (BATCH_SIZE, at("Orderer/OrdererOrg/MSP", rewritten()), no_capabilities):
            blocks = after(RAFT[:1], change, UNVERIFIABLE, IMPOSTOR, admin(3, claimed="Org2MSP"))
            self.assert_senders(blocks, ["", "Org2MSP"])

    def test_unverified_capabilities_do_not_apply(self) -> None:
        change = at("Capabilities", rewritten(lambda _: b""))
        entries = updated(RAFT[0], change, [UNVERIFIABLE, admin(1), admin(2)])
        config = ChannelConfig(replace(RAFT[0], number=1, entries=entries))
        config.verify_update(ChannelConfig(RAFT[0]), is_lenient=True)
        self.assertEqual(set(config.organisations.capabilities), {b"V3_0"})

    def test_unverified_update_is_rejected_if_most_nodes_lack_it(self) -> None:
        invented = after(RAFT[:1], ADD_CA, IMPOSTOR)
        for others in (RAFT[:1], RAFT[:2]):
            with serving(invented, others, others) as client:
                known = client._chain.trust
                known.learn(dict(zip(client._chain.orderers, (invented[-1], others[-1], others[-1]), strict=True)), 3)
                with self.assertRaisesRegex(UntrustedError, "most orderers lack"):
                    known.check(invented[-1], client._chain.orderers[0])

    def test_unverified_update_is_accepted_while_nodes_lag_or_are_down(self) -> None:
        blocks = after(RAFT[:1], ADD_CA, IMPOSTOR)
        down: list[Block] = []
        for others in ([blocks, RAFT[:1]], [down, down]):
            with serving(blocks, *others) as client:
                self.assertEqual(senders(client), ["", "Org2MSP"])

    def test_unverified_config_is_not_a_checkpoint(self) -> None:
        blocks = after(RAFT[:1], ADD_CA, IMPOSTOR)
        with TemporaryDirectory() as folder:
            for _ in range(2):
                file = ConfigFile(RAFT[0], Path(folder, "genesis.block"), [], "signed")
                known = Trust(range(1), RAFT[0], lambda _, number: blocks[number], file=file)
                known.check(blocks[-1], 0)
                config = known.config_of(blocks[-1])
                self.assertTrue(config and not config.organisations.signer(Envelope(ENTRIES[0])))

    def test_restore_replaces_a_config_with_the_same_number(self) -> None:
        blocks = after(RAFT[:1], ADD_CA, admin(1))
        with serving(blocks) as client:
            self.assertEqual(senders(client), ["Org1MSP", "Org2MSP"])
            blocks[:] = after(RAFT[:1], at("Application/Org2/MSP", rewritten()), admin(2))
            self.assertEqual(senders(client, 2), ["", "Org2MSP"])
            blocks[:] = after(blocks, ADD_CA, admin(1))
            self.assertEqual(senders(client, 2), ["Org1MSP", "Org2MSP"])

    def test_channel_may_start_at_a_later_sequence(self) -> None:
        """A system channel creates its channels with the sequence 1."""
        (genesis,) = extended([RAFT[0]], updated(RAFT[0], BATCH_SIZE))[1:]
        blocks = after([replace(genesis, number=0)], ADD_CA, admin(1))
        self.assert_senders(blocks, ["Org1MSP", "Org2MSP"])

    def test_fabric_chains_are_fully_verified(self) -> None:
        for blocks in (RAFT, BFT):
            known = trust(blocks, blocks, blocks[0])
            known.check(blocks[-1], 0)
            config = known.config_of(blocks[-1])
            self.assertTrue(config and config.number and not config.organisations.unverified)

    def test_migration_to_bft_is_fully_verified(self) -> None:
        blocks, folder = RAFT[:1], ROOT / "tests/vectors/ecdsa/updates"
        for name in ("maintenance-enter", "migrate-to-bft"):
            config, update = ((folder / f"{name}{suffix}").read_bytes() for suffix in (".result.pb", ".pb"))
            blocks = extended(blocks, [config_entry("raft-three", config, update)], len(blocks))
        known = trust(blocks, blocks, RAFT[0])
        known.learn(dict.fromkeys(range(4), blocks[-1]), 4)
        known.check(blocks[-1], 0)
        migrated = known.config_of(blocks[-1])
        self.assertTrue(known.is_bft and migrated and migrated.consenters and migrated.is_fully_verified)

    def test_updates_that_fabric_accepts_are_fully_verified(self) -> None:
        for folder in (ROOT / "tests/vectors/ecdsa", ROOT / "tests/vectors/ed25519"):
            for case in json.loads((folder / "updates/cases.json").read_text()):
                if case["expect"]["accept"]:
                    with self.subTest((folder.name, case["id"])):
                        self.assert_verified(
                            *(folder / case[key] for key in ("channel_config_from", "file", "resulting_config"))
                        )

    def assert_verified(self, before: Path, update: Path, result: Path) -> None:
        channel = replace(RAFT[0], entries=[update.read_bytes()]).channel()

        def config(number: int, file: Path) -> ChannelConfig:
            if file.suffix == ".block":
                return ChannelConfig(Block.read(file.read_bytes()))
            entry = config_entry(channel, file.read_bytes(), update.read_bytes())
            return ChannelConfig(replace(RAFT[0], number=number, entries=[entry]))

        self.assertFalse(config(1, result).verify_update(config(0, before)).has_unverified_change)
