"""The window in which `follow` detects repeated transactions."""

import asyncio
import sqlite3
import threading
import unittest
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import mirror
from ordain_client import Client, Cursor, Transaction
from ordain_client.cursor import Place
from ordain_client.earlier import Read, rebuild
from ordain_client.messages import Block, encode
from ordain_client.repeats import RECORD, Keys, Repeats

from .fixtures import RAFT, asynchronous
from .test_follow import MISSING, extended, serving

RECORDS = (
    "276d2f7061d6edea4bec37e0448ee6263f6f9b5f08234a5d72b5ced62d286ac4"
    "38274652ca3514443f6bfc1e1e5b2dc03f6f9b5f08234a5d72b5ced62d286ac4"
)


def envelope(nonce: str | bytes, creator: str = "", data: str = "") -> bytes:
    header = encode({1: encode({1: 3}), 2: encode({1: creator, 2: nonce})})
    return encode({1: encode({1: header, 2: data or nonce}), 2: "signature"})


def is_repeat(window: Repeats, nonce: str, creator: str, data: str, is_signed: bool) -> bool:
    transaction = Transaction(b"", "", "Org1MSP" * is_signed, Place("test", 7, "00" * 32, 0))
    keys = Keys.read(transaction, replace(RAFT[1], entries=[envelope(nonce, creator, data)]))
    result = window.has(keys)
    window.add(keys, transaction.position)
    return result


def chain_of(*nonces: object) -> list[Block]:
    blocks = RAFT[:1]
    for nonce in nonces:
        blocks = extended(blocks, [envelope(str(nonce))])
    return blocks


def texts(client: Client, start: int | str | Cursor) -> list[str]:
    return [one.data.decode() for one in client.follow(start, until="end")]


class RuleTest(unittest.TestCase):
    def test_forged_copies_do_not_hide_the_real_transaction(self) -> None:
        window = Repeats()
        self.assertFalse(is_repeat(window, "no", "nce", "real", False))
        self.assertTrue(is_repeat(window, "no", "nce", "real", False))
        self.assertFalse(is_repeat(window, "no", "nce", "other", False))
        self.assertFalse(is_repeat(window, "n", "once", "same ID", True))
        self.assertFalse(is_repeat(window, "no", "nce", "real", True))
        self.assertTrue(is_repeat(window, "no", "nce", "signed again", True))
        self.assertTrue(is_repeat(window, "no", "nce", "forged later", False))

    def test_transactions_without_a_nonce_differ_by_their_payload(self) -> None:
        window = Repeats()
        self.assertFalse(is_repeat(window, "", "creator", "first", False))
        self.assertFalse(is_repeat(window, "", "creator", "first", True))
        self.assertFalse(is_repeat(window, "", "creator", "second", True))
        self.assertTrue(is_repeat(window, "", "creator", "second", True))
        self.assertTrue(is_repeat(window, "", "creator", "second", False))

    def test_records_match_the_specification(self) -> None:
        window = Repeats()
        for is_signed in (False, True):
            is_repeat(window, "nonce", "creator", "x", is_signed)
        self.assertEqual(window.records.hex(), RECORDS)

    def test_window_forgets_only_beyond_its_size(self) -> None:
        with patch.multiple("ordain_client.repeats", WINDOW=4 * RECORD, KEPT_MAX=8 * RECORD):
            window = Repeats()
            for nonce in range(20):
                self.assertFalse(is_repeat(window, str(nonce), "", "", True))
                self.assertTrue(is_repeat(window, str(max(nonce - 3, 0)), "", "", True))
                self.assertLess(len(window.records), 8 * RECORD)
            self.assertFalse(is_repeat(window, "15", "", "", True))


class ResumeTest(unittest.TestCase):
    BLOCKS = chain_of(*range(60), 0, 30, "new")
    PRUNED = tuple(MISSING if 2 <= block.number <= 30 else block for block in BLOCKS)
    POSITION = f"raft-three:60:0:{BLOCKS[60].hash().hex()}"

    def setUp(self) -> None:
        folder = TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.path, self.seen = Path(folder.name, "cursor"), Path(folder.name, "cursor.seen")

    def save_until(self, end: int) -> None:
        with serving(self.BLOCKS) as client:
            cursor = Cursor(self.path)
            for transaction in client.follow(cursor, until=end):
                cursor.save(transaction)

    def test_position_and_block_reread_the_earlier_blocks(self) -> None:
        with serving(self.BLOCKS) as client:
            self.assertEqual(texts(client, 60), ["59", "new"])
        with serving(self.BLOCKS) as client:
            self.assertEqual(texts(client, self.POSITION), ["new"])

    def test_position_rereads_up_to_a_pruned_block_while_a_node_is_down(self) -> None:
        with serving(list(self.PRUNED), []) as client:
            self.assertEqual(texts(client, self.POSITION), ["0", "new"])

    def test_stream_from_the_next_block_rereads_nothing(self) -> None:
        with serving(self.BLOCKS) as client, patch("ordain_client.earlier.rebuild", None):
            list(client.follow(0, until=60))
            self.assertEqual(texts(client, 60), ["59", "new"])

    @patch("ordain_client.earlier.STEP_MIN", 16)
    def test_rereading_is_bounded(self) -> None:
        for limit in ("WINDOW", "READ_BYTES_MAX"):
            with patch(f"ordain_client.earlier.{limit}", 4 * RECORD), serving(self.BLOCKS) as client:
                self.assertEqual(texts(client, self.POSITION), ["0", "30", "new"])

    def test_later_stream_of_a_client_rereads_nothing(self) -> None:
        async def follow_twice(client: Client) -> list[bytes]:
            wrapper = asynchronous(client)
            wrapper._file, wrapper._patience, wrapper._open = client._chain.discovery.file, 0, {client}
            await anext(wrapper.follow(self.POSITION))
            with patch("ordain_client.earlier.rebuild", None):
                return [one.data async for one in wrapper.follow(self.POSITION, until="end")]

        with serving(self.BLOCKS) as client:
            self.assertEqual(asyncio.run(follow_twice(client)), [b"new"])
        with serving(self.BLOCKS) as client, patch("ordain_client.earlier.rebuild", None):
            texts(client, 0)
            self.assertEqual(texts(client, self.POSITION), ["new"])

    def test_timeouts_do_not_restart_the_rereading(self) -> None:
        may_end = threading.Event()

        def slow(end: int, read: Read) -> bytearray:
            may_end.wait()
            return rebuild(end, read)

        async def follow_with_timeouts(client: Client) -> bytes:
            wrapper = asynchronous(client)
            wrapper._file, wrapper._patience, wrapper._open = client._chain.discovery.file, 0, {client}
            attempt = asyncio.ensure_future(anext(wrapper.follow(self.POSITION)))
            while not rereads.called:
                await asyncio.sleep(0.01)
            attempt.cancel()
            await asyncio.wait([attempt])
            asyncio.get_running_loop().call_later(0.5, may_end.set)
            return (await anext(wrapper.follow(self.POSITION))).data

        with serving(self.BLOCKS) as client, patch("ordain_client.earlier.rebuild", side_effect=slow) as rereads:
            self.assertEqual(asyncio.run(follow_with_timeouts(client)), b"new")
        self.assertEqual(rereads.call_count, 1)

    def test_earlier_position_rereads_a_window_that_has_moved_on(self) -> None:
        blocks = chain_of(*range(5), 2, *range(5, 8))
        with patch.multiple("ordain_client.repeats", WINDOW=4 * RECORD, KEPT_MAX=8 * RECORD), serving(blocks) as client:
            texts(client, 0)
            self.assertEqual(texts(client, f"raft-three:5:0:{blocks[5].hash().hex()}"), ["5", "6", "7"])

    def test_cursor_remembers_pruned_transactions(self) -> None:
        self.save_until(61)
        with serving(list(self.PRUNED)) as client:
            self.assertEqual(texts(client, Cursor(self.path)), ["new"])

    def test_cursor_without_a_current_window_rereads(self) -> None:
        self.save_until(61)
        for content in (self.seen.read_bytes()[:-1], bytes(100), None):
            self.seen.write_bytes(content) if content else self.seen.unlink()
            with serving(self.BLOCKS) as client:
                self.assertEqual(texts(client, Cursor(self.path)), ["new"])

    def test_crash_between_the_two_files_hides_nothing(self) -> None:
        self.save_until(59)
        cursor = self.path.read_bytes()
        self.save_until(61)
        records = self.seen.read_bytes()
        for length in (len(records), len(records) - 5):
            self.path.write_bytes(cursor)
            self.seen.write_bytes(records[:length])
            with serving(self.BLOCKS) as client:
                self.assertEqual(texts(client, Cursor(self.path)), ["58", "59", "new"])
            self.save_until(61)
            self.assertEqual(self.seen.read_bytes(), records)

    def test_window_is_appended_until_its_file_is_full(self) -> None:
        with patch.multiple("ordain_client.cursor", WINDOW=4 * RECORD, KEPT_MAX=8 * RECORD):
            for end, kept in ((3, 2), (9, 8), (10, 4), (11, 5)):
                self.save_until(end)
                self.assertEqual(self.seen.stat().st_size, kept * RECORD)


class MirrorTest(unittest.TestCase):
    def test_each_transaction_is_stored_once_despite_forged_copies(self) -> None:
        place = Place("test", 7, "00" * 32, 0)
        forged, real = (Transaction(b"pay", "id", msp_id, place) for msp_id in ("", "Org1MSP"))
        for ordered, stored in (([forged, forged, real, real], ["", "Org1MSP"]), ([real, forged], ["Org1MSP"])):
            with TemporaryDirectory() as folder, patch("mirror.Client") as client:
                client().__enter__().follow.return_value = ordered
                mirror.main("", f"{folder}/mirror.db")
                with closing(sqlite3.connect(f"{folder}/mirror.db")) as database:
                    self.assertEqual([row[0] for row in database.execute("SELECT msp_id FROM transactions")], stored)
