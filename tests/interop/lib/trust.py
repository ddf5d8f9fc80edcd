"""trust.py : tests the package's block verification and refusals with four members, of which the first is faulty."""

import asyncio
import copy
import hashlib
import json
import os
import pickle
import threading
import unittest
import warnings
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import asdict, replace
from pathlib import Path
from tempfile import NamedTemporaryFile, TemporaryDirectory
from typing import Any
from unittest.mock import patch

from ordain_client import (
    AsyncClient,
    Client,
    ClosedError,
    Cursor,
    FileError,
    Receipt,
    RefusedError,
    SignedTransaction,
    UnavailableError,
    UnknownOutcomeError,
    UntrustedError,
    statuses,
)
from ordain_client.chain import Chain
from ordain_client.config import ChannelConfig
from ordain_client.config_file import ConfigFile
from ordain_client.connection_file import ConnectionFile
from ordain_client.deadline import Deadline
from ordain_client.discovery import Discovery
from ordain_client.endpoints import Endpoints, Selection
from ordain_client.gather import spawn
from ordain_client.history import History
from ordain_client.messages import Block, Message, bft_consenters, encode
from ordain_client.orderer import Orderer
from ordain_client.signer import Signer, read_identity
from ordain_client.statuses import Answer, Disposition
from ordain_client.transaction import transactions
from ordain_client.trust import Trust
from ordain_client.window import Job, Window


def chain(name: str) -> list[Block]:
    folder = Path(__file__).parent / "../../vectors/ecdsa/chain" / name
    return [Block.read(file.read_bytes()) for file in sorted(folder.glob("o1-*.block"))]


BFT, RAFT = chain("bft-four"), chain("raft-three")
ROOT = Path(__file__).resolve().parents[3]
MSP = ROOT / "tests/vectors/ecdsa/crypto/peerOrganizations/org1.vec.test/users/User1@org1.vec.test/msp"
USER = read_identity("OrdererMSP", MSP)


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

    def test_listed_consenter_counts_whatever_its_msp_contains(self) -> None:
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


ORDERERS = ROOT / "tests/vectors/ecdsa/crypto/ordererOrganizations/ord.vec.test"


def signed(block: Block, msp: Path) -> Block:
    identity = read_identity("OrdererMSP", msp)
    value, header = encode({1: encode({1: block.last_config})}), encode({1: identity.creator})
    signature = encode({1: header, 2: identity.sign(value + header + block.header_bytes())})
    return replace(block, metadata=Message(encode({1: value, 2: signature})))


def long_history(height: int, salt: bytes = b"") -> list[Block]:
    """A Raft chain in which every odd block is a config block."""
    blocks = [RAFT[0]]
    for number in range(1, height):
        block = replace(RAFT[1 - number % 2], number=number, last_config=number - 1 + number % 2, previous_hash=salt)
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
        def requests(blocks: list[Block]) -> int:
            fetched: list[int] = []

            def fetch(_: int, number: int) -> Block:
                fetched.append(number)
                return blocks[number]

            believing = Trust(range(1), RAFT[0], fetch, files=files)
            believing.learn({0: blocks[-1]}, 1)
            believing.check(blocks[-1], 0)
            self.assertRaises(UntrustedError, believing.check, replace(blocks[-1], previous_hash=b"forged"), 0)
            return len(fetched)

        with TemporaryDirectory() as folder:
            files = [ConfigFile(RAFT[0], Path(folder, "genesis.block"), [], name) for name in ("signed", "latest")]
            blocks = long_history(105)
            self.assertGreater(requests(blocks[:101]), 40)
            self.assertLess(requests(blocks), 10)
            Path(folder, "genesis.block.signed").rename(Path(folder, "genesis.block.latest"))
            self.assertLess(requests(blocks), 10)
            for other in (blocks[:91], long_history(105, b"recovered")):
                self.assertGreater(requests(other), 40)
                self.assertLess(requests(other), 10)

    def test_invalid_config_in_a_long_history_is_rejected(self) -> None:
        blocks = long_history(21)
        blocks[9] = replace(blocks[9], previous_hash=b"forged")
        self.assertRaisesRegex(UntrustedError, "block 9 lacks", trust(blocks, blocks, RAFT[0]).check, blocks[-1], 0)

    def test_policy_decides_whether_others_than_nodes_sign_blocks(self) -> None:
        block = signed(RAFT[1], ORDERERS / "users/Admin@ord.vec.test/msp")
        self.assertTrue(ChannelConfig(RAFT[0]).has_signed(block))
        entry = RAFT[0].entries[0].replace(b"BlockValidation", b"BlockValidatioN")
        closed = ChannelConfig(replace(RAFT[0], entries=[entry]))
        self.assertEqual((closed.has_signed(block), closed.has_signed(RAFT[1])), (False, True))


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


def at(ports: str) -> list[str]:
    return [f"node:{port}" for port in ports]


def endpoints(kind: str, consenters: str, offered: str) -> Endpoints:
    """Each digit is an address. Each word in `offered` is an organisation, whose MSP ID and CA are its index."""

    def value(name: str, content: bytes) -> bytes:
        return encode({3: encode({1: name, 2: encode({2: content})})})

    group = raft = bft = b""
    for org, (port, ports) in enumerate(zip(consenters, offered.split(), strict=True)):
        msp = value("MSP", encode({2: encode({1: str(org), 9: str(org)})}))
        addresses = value("Endpoints", b"".join(encode({1: one}) for one in at(ports)))
        group += encode({2: encode({1: str(org), 2: msp + addresses})})
        raft += encode({1: encode({1: "node", 2: int(port)})})
        bft += encode({1: encode({2: "node", 3: int(port), 4: str(org)})})
    group += value("ConsensusType", encode({1: kind, 2: raft})) + value("Orderers", bft)
    config = encode({1: encode({2: encode({2: encode({1: "Orderer", 2: group})})})})
    return Endpoints(replace(config_block(config), number=1), [])


class EndpointsTest(unittest.TestCase):
    def test_organisation_gets_one_vote_and_displaces_nobody(self) -> None:
        for kind, consenters, offered, expected, cas in [
            ("etcdraft", "123", "45671 2 3", "123", b"102"),
            ("etcdraft", "789", "1456 2 3", "123", b"102"),
            ("BFT", "1234", "256 2 3 4", "2345", b"1"),
            ("BFT", "6789", "2 25 3 4", "234", b"01"),
            ("BFT", "6789", "21 2 3 4", "234", b"01"),
        ]:
            with self.subTest(offered):
                config = endpoints(kind, consenters, offered)
                self.assertEqual((config.addresses, b"".join(config.cas("node:2"))), (at(expected), cas))

    def test_cas_of_different_owners_are_never_in_one_list(self) -> None:
        file = ConnectionFile(Signer("test", USER, b""), at("2"), None, None, None, tls_pems=(b"file", None, None))
        for kind, expected in [("etcdraft", [b"file", b"1", b"0", b"2"]), ("BFT", [b"file", b"1"])]:
            discovery = Discovery(file, lambda _: None)
            discovery._config = endpoints(kind, "123", "1 2 3")
            with patch.object(Discovery, "_responds", side_effect=[False, True]):
                alternatives = discovery._alternatives("node:2", file).values()
                self.assertEqual([one.tls_pems and one.tls_pems[0] for one in alternatives], expected)
                self.assertEqual(discovery._responding(at("2"), file), at("2"))
            self.assertEqual(next(iter(discovery._alternatives("node:2", file))), b"1")
            discovery.close()

    def test_faulty_bft_members_cannot_block_a_confirmation(self) -> None:
        for kind, expected in [("BFT", [False, True, False, True]), ("etcdraft", [False, False, False, True])]:
            config = endpoints(kind, "1234", "1 2 3 4")
            self.assertEqual([config.confirms(*votes) for votes in [(0, 0), (1, 1), (2, 2), (2, 1)]], expected)

    def test_flood_of_endpoints_is_bounded_and_keeps_listed_nodes(self) -> None:
        with TemporaryDirectory() as folder:
            file = ConfigFile(RAFT[0], Path(folder, "genesis.block"), at("1"))
            for addresses in [at("1"), *([f"{host}:{port}" for port in range(999)] for host in ("a", "b", "c" * 300))]:
                file.write(RAFT[0], addresses, may_roll_back=False)
            saved = file.read().endpoints
            self.assertEqual((len(saved), saved[0], max(map(len, saved))), (1024, "node:1", 6))

    def test_new_own_node_does_not_prevent_failover_to_the_founders(self) -> None:
        genesis = endpoints("etcdraft", "123", "1 2 3")
        genesis.number = 0
        for own_nodes, expected in [("1", ""), ("19", "23")]:
            selection = Selection(at("19"), tuple(at(own_nodes)))
            selection.observe(genesis.addresses)
            self.assertEqual(selection.candidates(genesis), at(expected))

    def test_former_member_cannot_capture_the_selection(self) -> None:
        for kind, listed, is_confirmed, rounds, expected in [
            ("BFT", "1239", True, [("1234", "1234"), ("1245", "123459")], "1245"),
            ("BFT", "19", True, [("1234", "12349")], "1234"),
            ("etcdraft", "1", False, [("123", "3")], "1"),
            ("etcdraft", "7891", False, [("789", ""), ("123", "12")], "12"),
            ("etcdraft", "7891", False, [("789", ""), ("123", "17")], "7891"),
        ]:
            selection = Selection(at(listed))
            selection.is_confirmed = is_confirmed
            for nodes, reachable in rounds:
                config = endpoints(kind, nodes, " ".join(nodes))
                selection.observe(config.addresses)
                selection.update(config, [one for one in selection.candidates(config) if one in at(reachable)])
            with self.subTest(listed):
                self.assertEqual(selection.used, at(expected))


FORBIDDEN, PAUSED = Answer(Disposition.INVALID, "forbidden", 403), Answer(Disposition.RETRY, "intake is paused")
LOST = Answer(Disposition.UNKNOWN, "no response")


def ordered(block: int) -> Answer:
    return Answer(Disposition.ORDERED, "", 200, (block, 0))


def client_with(count: int = 1, patience: float = 600, **changes: object) -> Client:
    connection = {
        "channel": "bft-four",
        "identity": {"msp_id": "Org1MSP", "msp": str(MSP)},
        "orderers": [{"address": f"127.0.0.1:{port}"} for port in range(count)],
    }
    with NamedTemporaryFile("w") as file:
        print(json.dumps(connection | changes), file=file, flush=True)
        return Client(file.name, patience=patience)


@contextmanager
def members(*answers: Answer | None, is_old: bool = False) -> Iterator[tuple[Client, list[tuple[int, int]]]]:
    """Yields a client of four BFT or fewer Raft members, and the member and stated height of each copy that it sends.

    A member without an answer is silent. A call times out after four attempts. No connection is opened.
    """
    copies: list[tuple[int, int]] = []
    attempts: Counter[Deadline] = Counter()

    def has_passed(deadline: Deadline) -> bool:
        attempts[deadline] += 1
        return attempts[deadline] > 3

    def submit(orderer: Orderer, request: bytes, is_idempotent: bool) -> Answer:
        member, height = int(orderer.address[-1]), Message(request).number(14)
        if is_idempotent and is_old:
            return Answer.read(encode({1: 400}), True)
        if is_idempotent and not height and answers[member]:
            return Answer(Disposition.STALE, "", height=1 + 5 * len(copies))
        copies.append((member, height))
        if not answers[member]:
            threading.Event().wait()
        return answers[member] or LOST

    with (
        patch.object(Deadline, "has_passed", has_passed),
        patch("ordain_client.deadline.PAUSE", 0),
        patch.object(Orderer, "submit", submit),
        patch.object(Orderer, "ping", lambda *_: None),
        patch.object(Orderer, "deliver", lambda *_, **__: iter((BFT if len(answers) == 4 else RAFT)[:1])),
        client_with(len(answers)) as client,
    ):
        yield client, copies


def asynchronous(client: Client) -> AsyncClient:
    wrapper = AsyncClient.__new__(AsyncClient)
    wrapper._client = client
    return wrapper


DUPLICATORS: list[Callable[[SignedTransaction], SignedTransaction]] = [
    lambda transaction: SignedTransaction.from_bytes(transaction.to_bytes()),
    lambda transaction: pickle.loads(pickle.dumps(transaction)),
    lambda transaction: pickle.loads(pickle.dumps(transaction, protocol=0)),
    copy.deepcopy,
    replace,
    lambda transaction: SignedTransaction(**asdict(transaction)),
    lambda transaction: SignedTransaction(**copy.deepcopy(vars(transaction))),
]


class SubmissionTest(unittest.TestCase):
    def test_refusal_needs_two_of_four(self) -> None:
        for is_old in (False, True):
            with members(*[FORBIDDEN] * 4, is_old=is_old) as (client, _):
                self.assertRaisesRegex(RefusedError, "writers policy", client.submit, "x")
            for others in (LOST, PAUSED):
                with members(FORBIDDEN, others, others, others, is_old=is_old) as (client, _):
                    self.assertRaises(UnknownOutcomeError, client.submit, "x")

    def test_position_needs_two_of_four(self) -> None:
        with members(ordered(9), ordered(5), ordered(5), LOST) as (client, _):
            self.assertEqual(client.submit_with_receipt("x").block, 5)
        with members(ordered(9), ordered(5), LOST, LOST) as (client, _):
            self.assertRaises(UnknownOutcomeError, client.submit, "x")

    def test_copies_in_doubt_keep_their_height(self) -> None:
        with members(LOST, Answer(Disposition.STALE, "", height=9), PAUSED) as (client, copies):
            transaction = client.sign("x")
            for _ in range(2):
                self.assertRaises(UnknownOutcomeError, client.submit, transaction)
            self.assertEqual(set(copies), {(0, 1), (1, 1), (2, 1)})

    def test_old_orderers_get_no_second_copy(self) -> None:
        with members(PAUSED, LOST, LOST, is_old=True) as (client, copies), patch("ordain_client.submission.SETTLE", -9):
            transaction = client.sign("x")
            for _ in range(2):
                self.assertRaises(UnknownOutcomeError, client.submit, transaction)
            self.assertEqual(len([member for member, _ in copies if member]), 1)

    def test_refusal_after_a_lost_copy_is_an_unknown_outcome(self) -> None:
        with members(LOST, FORBIDDEN) as (client, _):
            self.assertRaises(UnknownOutcomeError, client.submit, "x")

    def test_lost_copy_is_resent_past_an_old_orderer(self) -> None:
        with members(LOST, Answer(Disposition.UNSUPPORTED, ""), ordered(5)) as (client, _):
            self.assertEqual(client.submit_with_receipt("x").block, 5)

    def test_one_member_cannot_force_plain_copies(self) -> None:
        with members(Answer(Disposition.UNSUPPORTED, ""), PAUSED, PAUSED, PAUSED) as (client, copies):
            self.assertRaises(UnknownOutcomeError, client.submit, "x")
            self.assertTrue(all(height for _, height in copies))

    def test_silent_orderer_is_asked_only_once(self) -> None:
        with members(None, ordered(5)) as (client, copies):
            for _ in range(3):
                client.submit("x")
            self.assertEqual([member for member, _ in copies], [0, 1, 1, 1])


class SavedTest(unittest.TestCase):
    def test_shared_vector_is_loaded_and_saved_unchanged(self) -> None:
        vector = (ROOT / "tests/vectors/saved/transaction.bin").read_bytes()
        loaded = SignedTransaction.from_bytes(vector)
        self.assertEqual((loaded.data, loaded.first_block, loaded.to_bytes()), (b"invoice 17", 2**32 + 2, vector))
        for index in range(len(vector)):
            for corrupt in (vector[:index], vector[:index] + bytes([vector[index] ^ 1]) + vector[index + 1 :]):
                self.assertRaisesRegex(ValueError, "corrupt", SignedTransaction.from_bytes, corrupt)
        with client_with() as client:
            self.assertRaisesRegex(ValueError, "from_bytes", client.submit, vector)

    def test_original_and_copy_keep_the_height_of_signing(self) -> None:
        for duplicate in DUPLICATORS:
            with members(ordered(5)) as (client, copies):
                original = client.sign("x")
                twin = duplicate(original)
                for transaction in ("raises the known height", original, twin):
                    client.submit(transaction)
                self.assertEqual(copies[1:], [(0, 1), (0, 1)])

    def test_saved_transaction_never_becomes_a_plain_copy(self) -> None:
        for duplicate in DUPLICATORS:
            with members(LOST, is_old=True) as (client, copies):
                saved = client.sign("x")
                saved.to_bytes()
                for transaction in (duplicate(client.sign("x")), saved, client.prepare("x")):
                    self.assertRaisesRegex(UnknownOutcomeError, "lack idempotent", client.submit, transaction)
                self.assertEqual(copies, [])

    def test_reading_the_envelope_keeps_the_height_of_signing(self) -> None:
        with members(ordered(5)) as (client, copies):
            exposed, unexposed = client.sign("x"), client.sign("x")
            self.assertTrue(exposed.envelope)
            self.assertNotIn(unexposed, [client.sign(repr(unexposed))])
            for transaction in ("raises the known height", exposed, unexposed):
                client.submit(transaction)
            self.assertEqual(copies[1:], [(0, 1), (0, 6)])

    def test_position_of_a_saved_transaction_raises_the_height_of_signing(self) -> None:
        with members(ordered(5)) as (client, copies):
            for _ in range(2):
                client.submit(copy.copy(client.sign("x")))
            self.assertEqual(copies, [(0, 1), (0, 6)])

    def test_pickled_original_falls_back_only_if_all_orderers_are_old(self) -> None:
        old, with_old_leader = Answer.read(encode({1: 400}), True), Answer(Disposition.UNSUPPORTED, "")
        for count in (3, 4):
            with members(*[FORBIDDEN] * count, is_old=True) as (client, copies):
                pickle.dumps(original := client.sign("x"))
                self.assertRaises(RefusedError, client.submit, original)
                self.assertTrue(copies and original.is_shared)
        for other in (with_old_leader, PAUSED):
            with members(old, old, other) as (client, copies):
                pickle.dumps(original := client.sign("x"))
                self.assertRaises(UnknownOutcomeError, client.submit, original)
                self.assertTrue(all(height for _, height in copies), "a plain copy was sent")

    def test_saved_plain_copy_is_not_resent_after_an_upgrade(self) -> None:
        with members(LOST, is_old=True) as (client, _):
            original = client.sign("x")
            self.assertRaises(UnknownOutcomeError, client.submit, original)
        for duplicate in DUPLICATORS:
            with members(ordered(5)) as (client, copies):
                self.assertRaises(UnknownOutcomeError, client.submit, duplicate(original))
                self.assertEqual(copies, [])

    def test_refusal_of_a_saved_transaction_needs_a_quorum_and_the_config(self) -> None:
        expired = Answer(Disposition.INVALID, statuses.IDENTITY_EXPIRED, 400)
        for answers, expected in [
            ([FORBIDDEN, FORBIDDEN, PAUSED], RefusedError),
            ([ordered(9), FORBIDDEN, FORBIDDEN, FORBIDDEN], RefusedError),
            ([FORBIDDEN, PAUSED, PAUSED], UnknownOutcomeError),
            ([FORBIDDEN, FORBIDDEN, PAUSED, PAUSED], UnknownOutcomeError),
            ([expired] * 3, UnknownOutcomeError),
            ([PAUSED] * 3, UnknownOutcomeError),
        ]:
            with self.subTest(answers), members(*answers) as (client, _):
                self.assertRaises(expected, client.submit, copy.copy(client.sign("x")))

    def test_only_a_genuine_envelope_is_signed_again_for_bft(self) -> None:
        with client_with() as client:
            genuine = client.sign("genuine")
        forged = replace(genuine, envelope=genuine.envelope.replace(b"genuine", b"forgery"))
        for transaction, kind in ((genuine, 3), (forged, 0)):
            with members(*[ordered(5)] * 4) as (client, _):
                client.submit(loaded := SignedTransaction.from_bytes(transaction.to_bytes()))
                self.assertEqual((loaded.kind, loaded.tx_id), (kind, genuine.tx_id))

    def test_interrupt_reports_whether_a_copy_was_sent(self) -> None:
        for answer, may_be_ordered in ((PAUSED, False), (LOST, True)):
            with members(answer) as (client, _), patch("time.sleep", side_effect=KeyboardInterrupt):
                with self.assertRaises(KeyboardInterrupt) as caught:
                    client.submit("x")
                self.assertIs(vars(caught.exception)["may_be_ordered"], may_be_ordered)

    def test_cancelled_task_sends_no_copy(self) -> None:
        is_waiting, may_continue = threading.Event(), threading.Event()

        def ping(*_: object) -> None:
            is_waiting.set()
            may_continue.wait()

        async def submit(client: AsyncClient) -> None:
            with self.assertRaises(asyncio.CancelledError) as caught:
                await client.submit("x")
            self.assertIs(vars(caught.exception)["may_be_ordered"], False)

        async def cancel(client: AsyncClient) -> None:
            task = asyncio.create_task(submit(client))
            await asyncio.to_thread(is_waiting.wait)
            task.cancel()
            await task
            may_continue.set()
            await client.submit("starts after the first thread has ended")

        with members(ordered(5)) as (client, copies), patch.object(Orderer, "ping", ping):
            with patch("ordain_client.window.IN_FLIGHT_MAX", 1):
                asyncio.run(cancel(asynchronous(client)))
            self.assertEqual(len(copies), 1)

    def test_unknown_outcome_carries_a_prepared_transaction(self) -> None:
        with members(LOST) as (client, _), self.assertRaises(UnknownOutcomeError) as caught:
            client.submit("x")
        for error in (pickle.loads(pickle.dumps(caught.exception)), caught.exception):
            with members(ordered(5)) as (client, copies):
                client.submit("raises the known height")
                self.assertEqual((client.submit(error.transaction), copies[1:]), (error.tx_id, [(0, 1)]))

    def test_expired_signer_is_not_advised_to_renew(self) -> None:
        with members(Answer(Disposition.INVALID, statuses.IDENTITY_EXPIRED, 400)) as (client, _):
            self.assertRaisesRegex(UnknownOutcomeError, "only revoking", client.submit, client.prepare("x"))

    def test_fork_marks_only_earlier_results_of_sign(self) -> None:
        with members(ordered(5)) as (client, _):
            signed, running = client.sign("x"), client._new_call("x").transaction
            window = client._window("submissions")
            if not (child := os.fork()):
                os._exit(0 if signed.is_shared and client._window("submissions") is not window else 1)
            self.assertEqual(os.waitpid(child, 0)[1], 0)
            self.assertEqual([one.is_shared for one in (signed, running, client.sign("x"))], [True, False, False])

    def test_shared_cases_send_the_expected_copies(self) -> None:
        for case in json.loads((ROOT / "tests/vectors/saved/submissions.json").read_text()):
            with self.subTest(case["name"]):
                self.assertEqual(run_case(case), (case["outcome"], case["copies"]))


def run_case(case: dict[str, Any]) -> tuple[str, list[int]]:
    heights: list[int] = []

    def submit(orderer: Orderer, request: bytes, is_idempotent: bool) -> Answer:
        assert is_idempotent
        height = Message(request).number(14)
        script = case["nodes"][int(orderer.address[-1])]["copy" if height else "query"]
        kind, _, number = (script.pop(0) if len(script) > 1 else script[0]).partition(" ")
        heights.append(height)
        if kind == "stale":
            return Answer(Disposition.STALE, "", height=int(number))
        others = {"lost": LOST, "down": PAUSED, "unrecognized": Answer.read(encode({1: 400}), True)}
        return ordered(int(number)) if kind == "ordered" else others[kind]

    with members(*[LOST] * len(case["nodes"])) as (client, _), patch.object(Orderer, "submit", submit):
        saved = case["saved_height"] and replace(client.prepare("x"), first_block=case["saved_height"])
        try:
            outcome = f"ordered {client.submit_with_receipt(saved or 'x').block}"
        except UnknownOutcomeError as error:
            outcome = "ahead" if "is above the channel's height" in str(error) else str(error)
    return outcome, list(dict.fromkeys(filter(None, heights)))


class WindowTest(unittest.TestCase):
    def test_submissions_in_flight_are_bounded_in_number_and_bytes(self) -> None:
        for count, size, expected in [(300, 1, 256), (5, 16 << 20, 4)]:
            receipt: Future[Receipt] = Future()
            with client_with() as client, patch.object(Client, "_submit", lambda *_, one=receipt: one.result()):
                call = client._new_call(bytes(size))
                jobs = [client._submit_job(call) for _ in range(count)]
                for job in jobs:
                    job.window.admit(job)
                self.assertEqual([job.future.running() for job in jobs].index(False), expected)
                receipt.set_result(Receipt("", 5, 0))
                self.assertEqual({job.future.result().block for job in jobs}, {5})

    def test_only_an_advancing_queue_postpones_the_timeout(self) -> None:
        window = Window()
        job = Job(window, Deadline(600), lambda: "done")
        job.deadline.start -= 601
        self.assertRaises(UnavailableError, job._next_wait)
        window._run(Job(window, Deadline(600), lambda: None))
        self.assertGreater(job._next_wait(), 0)
        self.assertEqual((job.run(), job.deadline.has_passed()), ("done", False))

    def test_calls_time_out_while_a_request_never_ends(self) -> None:
        with patch.object(Orderer, "_call", lambda *_, **__: threading.Event().wait()), client_with(1, 0.01) as client:
            self.assertRaises(UnavailableError, client.submit, "x")
            self.assertRaises(UnavailableError, asyncio.run, asynchronous(client).submit("x"))
            self.assertRaises(UnknownOutcomeError, client.submit, copy.copy(client.sign("x")))
            self.assertRaises(UnavailableError, client.prepare, "x")
            self.assertRaises(UnavailableError, client.height)
            self.assertRaises(UnavailableError, client.proof, Receipt("", 1, 0))
            self.assertRaises(UnavailableError, next, client.follow())

    def test_failed_thread_start_frees_its_place(self) -> None:
        window = Window()
        with patch.object(threading.Thread, "start", side_effect=RuntimeError):
            self.assertRaises(RuntimeError, Job(window, Deadline(60), str, 64 << 20).run)
        self.assertEqual(Job(window, Deadline(60), str).run(), "")

    def test_forked_child_starts_its_own_discovery(self) -> None:
        with client_with() as client, patch("ordain_client.discovery.spawn") as check:
            for process in (1, 1, 2):
                with patch("os.getpid", return_value=process):
                    client._chain.discovery.poll()
            self.assertEqual(check.call_count, 2)

    def test_zero_patience_allows_one_attempt(self) -> None:
        with members(ordered(5)), client_with(1, 0) as client:
            self.assertEqual(client.submit_with_receipt("x").block, 5)

    def test_concurrent_calls_share_a_health_check(self) -> None:
        is_sent, may_respond = threading.Event(), threading.Event()

        def respond(*_: object) -> Iterator[bytes]:
            is_sent.set()
            may_respond.wait(60)
            yield b""

        with patch.object(Orderer, "_call", side_effect=respond) as request, client_with() as client:
            first = spawn(client._chain.orderers[0].ping)
            is_sent.wait()
            with patch.object(Future, "result", lambda _: may_respond.set()):
                client._chain.orderers[0].ping()
            first.result()
            self.assertEqual(request.call_count, 1)


class InterfaceTest(unittest.TestCase):
    def test_follow_returns_signer_and_time_and_drops_repeats(self) -> None:
        with client_with() as client:
            envelope = client.sign("x").envelope
            copy = encode({1: Message(envelope).bytes(1), 2: "forged"})
            blocks = [replace(BFT[1], entries=[copy, envelope, envelope])]
            with (
                patch.object(Chain, "follow", lambda *_: iter(blocks)),
                patch.object(Trust, "config_of", lambda *_: ChannelConfig(BFT[0])),
            ):
                self.assertEqual(len(list(client.follow())), 3)
                forged, only = client.follow(drop_repeats=True)
        self.assertEqual((forged.msp_id, forged.signer, forged.claimed_msp_id), ("", "", "Org1MSP"))
        self.assertIn("CN=User1@org1.vec.test", only.signer)
        self.assertTrue(only.time and only.time.year > 2020)

    def test_follow_returns_a_transaction_with_a_malformed_creator(self) -> None:
        header = encode({1: encode({1: 3}), 2: encode({1: b"\xff"})})
        block = replace(BFT[1], entries=[encode({1: encode({1: header, 2: "x"}), 2: "forged"})])
        with (
            client_with() as client,
            patch.object(Chain, "follow", lambda *_: iter([block])),
            patch.object(Trust, "config_of", lambda *_: ChannelConfig(BFT[0])),
        ):
            self.assertEqual([(one.data, one.claimed_msp_id) for one in client.follow()], [(b"x", "")])

    def test_follow_to_a_height_fails_if_the_client_is_closed(self) -> None:
        with client_with() as client:
            self.assertRaisesRegex(TypeError, "until", client.follow, until="newest")
        self.assertRaises(ClosedError, list, client.follow(until=3))

    def test_block_of_another_channel_is_not_a_fork(self) -> None:
        blocks = [RAFT[0], replace(RAFT[1], previous_hash=bytes(32))]
        for channel, message in (("raft-three", "a fork"), ("other", "^block 1 does not continue")):
            with (
                patch.object(Orderer, "ping", lambda *_: None),
                patch.object(Orderer, "deliver", lambda *_, **__: iter(blocks)),
                patch.object(Trust, "check"),
                client_with(channel=channel) as client,
            ):
                self.assertRaisesRegex(UntrustedError, message, list, client.follow())

    def test_invalid_arguments_are_rejected(self) -> None:
        with client_with() as client:
            for start in ("4", None, 1.5, True, -1):
                self.assertRaisesRegex((TypeError, ValueError), "start", client.follow, start)
            for data in (7, None, {"a": 1}):
                self.assertRaisesRegex(TypeError, "data", client.sign, data)
        self.assertRaisesRegex(TypeError, "patience", Client, "file", patience="5")

    def test_invalid_connection_file_names_the_field(self) -> None:
        cases: list[tuple[dict[str, object], str]] = [
            ({"channel": "My channel"}, "channel"),
            ({"orderers": ["127.0.0.1:1"]}, "must be an object"),
            ({"orderers": [{"address": "127.0.0.1"}]}, "HOST:PORT"),
            ({"tls": {"ca": str(MSP / "../tls/ca.crt"), "key": str(MSP / "../tls/client.key")}}, "together"),
            ({"genesis": __file__}, "not a genesis block"),
        ]
        for changes, expected in cases:
            self.assertRaisesRegex(FileError, expected, client_with, **changes)

    def test_unknown_field_causes_only_a_warning(self) -> None:
        with self.assertWarnsRegex(UserWarning, "unknown field TLS"):
            client_with(TLS={}).close()

    def test_only_sign_is_deprecated(self) -> None:
        with members(ordered(5)) as (client, _), warnings.catch_warnings():
            warnings.simplefilter("error")
            client.submit("x")
            client.submit(client.prepare("x"))
            self.assertRaises(DeprecationWarning, client.sign, "x")

    def test_cursor_needs_no_owner_and_no_directory_sync(self) -> None:
        transaction = next(transactions("bft-four", BFT[1]))
        with TemporaryDirectory() as folder, patch.dict(vars(os)), patch("os.open", side_effect=PermissionError):
            del os.fchown
            for _ in range(2):
                Cursor(Path(folder, "cursor")).save(transaction)
            self.assertEqual(Cursor(Path(folder, "cursor")).place, transaction.place)

    def test_errors_survive_pickling(self) -> None:
        for error in (UnknownOutcomeError("abc", "no response"), RefusedError("no", status=403)):
            loaded = pickle.loads(pickle.dumps(error))
            self.assertEqual((str(loaded), vars(loaded)), (str(error), vars(error)))

    def test_status_texts_are_those_of_the_nodes(self) -> None:
        source = (ROOT / "protos/src/status.rs").read_text()
        for text in (*statuses.NOT_TAKEN, *statuses.ADVICE, statuses.ONLY_TRANSACTIONS):
            self.assertIn(f'&str = "{text}";', source)


unittest.main(warnings="ignore")
