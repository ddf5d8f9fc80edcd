"""Arguments, results and errors of the public calls."""

import os
import pickle
import unittest
import warnings
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import AsyncMock, patch

from ordain_client import (
    Client,
    ClosedError,
    Cursor,
    FileError,
    RefusedError,
    UnknownOutcomeError,
    UntrustedError,
    statuses,
)
from ordain_client.chain import Chain
from ordain_client.config import ChannelConfig
from ordain_client.messages import Message, encode
from ordain_client.orderer import Orderer
from ordain_client.transaction import transactions
from ordain_client.trust import Trust

from .fixtures import BFT, MSP, RAFT, ROOT, client_with, members, ordered, prepared


class InterfaceTest(unittest.TestCase):
    def test_follow_returns_signer_and_time_and_drops_repeats(self) -> None:
        with client_with() as client:
            envelope = prepared(client).envelope
            copy = encode({1: Message(envelope).bytes(1), 2: "forged"})
            blocks = [replace(BFT[1], entries=[copy, envelope, envelope])]
            with (
                patch.object(Chain, "follow", lambda *_: iter([blocks])),
                patch.object(Trust, "config_of", lambda *_: ChannelConfig(BFT[0])),
            ):
                self.assertEqual(len(list(client.follow(drop_repeats=False))), 3)
                forged, only = client.follow()
        self.assertEqual((forged.msp_id, forged.signer, forged.claimed_msp_id), ("", "", "Org1MSP"))
        self.assertIn("CN=User1@org1.vec.test", only.signer)
        self.assertTrue(only.time and only.time.year > 2020)

    def test_follow_returns_a_transaction_with_a_malformed_creator(self) -> None:
        header = encode({1: encode({1: 3}), 2: encode({1: b"\xff"})})
        block = replace(BFT[1], entries=[encode({1: encode({1: header, 2: "x"}), 2: "forged"})])
        with (
            client_with() as client,
            patch.object(Chain, "follow", lambda *_: iter([[block]])),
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
                patch.object(Orderer, "ping", AsyncMock()),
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
                self.assertRaisesRegex(TypeError, "data", client.prepare, data)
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

    def test_large_or_deeply_nested_file_is_refused(self) -> None:
        with TemporaryDirectory() as folder:
            sparse, nested = Path(folder, "large"), Path(folder, "nested")
            sparse.touch()
            os.truncate(sparse, 257 << 20)
            self.assertRaisesRegex(FileError, "exceeds the limit of 256 MiB", client_with, genesis=str(sparse))
            nested.write_text("[" * 100_000)
            for read in (Client, Cursor, lambda path: client_with(tls={"ca": str(path)})):
                self.assertRaises(FileError, read, nested)
                for path in (sparse, Path("/dev/zero")):
                    self.assertRaisesRegex(FileError, "exceeds the limit of 4 MiB", read, path)

    def test_misspelt_field_is_rejected(self) -> None:
        self.assertRaisesRegex(FileError, "unknown field Genesis; delete it, .* genesis,", client_with, Genesis="block")

    def test_submissions_cause_no_warning(self) -> None:
        with members(ordered(5)) as (client, _), warnings.catch_warnings():
            warnings.simplefilter("error")
            client.submit("x")
            client.submit(client.prepare("x"))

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
        for text in (*statuses.NOT_TAKEN, *statuses.ADVICE, statuses.ONLY_TRANSACTIONS, statuses.TOO_MANY_STREAMS):
            self.assertIn(f'&str = "{text}";', source)
