"""Heights in nonces, the end of a channel, and cursor files."""

import errno
import json
import os
import unittest
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

from ordain_client import Client, Cursor, FileError, Transaction, UnavailableError
from ordain_client.cursor import Place
from ordain_client.messages import Block
from ordain_client.nonce import new_nonce, stated_height
from ordain_client.orderer import Orderer
from ordain_client.repeats import RECORD
from ordain_client.search import agreed_end
from ordain_client.transaction import transactions

from .fixtures import BFT, LOST, RAFT, ROOT, in_doubt, members
from .test_follow import MISSING, extended, serving
from .test_repeats import envelope, texts


def cases(name: str) -> Any:
    return json.loads((ROOT / f"tests/vectors/reading/{name}.json").read_text())


def entry(text: str) -> bytes:
    """Builds `NAME` or `NAME@HEIGHT`."""
    height = text.partition("@")[2]
    prefix = b"OTN1" + int(height).to_bytes(8, "big") if height else b""
    return envelope((prefix + text.encode()).ljust(24, b"\0"), data=text)


def chain_of(*contents: list[str]) -> list[Block]:
    blocks = RAFT[:1]
    for content in contents:
        blocks = extended(blocks, list(map(entry, content)))
    return blocks


class RepeatTest(unittest.TestCase):
    def test_shared_nonces_state_the_expected_heights(self) -> None:
        for case in cases("nonces"):
            nonce = bytes.fromhex(case["nonce"])
            self.assertEqual(stated_height(nonce, case["block"]), case["height"], case["name"])
            if case["height"]:
                self.assertEqual(new_nonce(case["height"])[:12], nonce[:12])

    def test_shared_cases_return_each_transaction_once(self) -> None:
        for case in cases("repeats"):
            blocks, (first, *index) = chain_of(*case["blocks"]), case["start"]
            start = f"raft-three:{first}:{index[0]}:{blocks[first].hash().hex()}" if index else first
            served = [MISSING if 2 <= block.number < case["pruned_below"] else block for block in blocks]
            spy = patch.object(Client, "_reread", autospec=True, side_effect=Client._reread)
            with self.subTest(case["name"]), spy as reads, serving(served) as client:
                self.assertEqual(texts(client, start), case["returns"])
                self.assertTrue(all(call.args[1] >= case["unread_below"] for call in reads.call_args_list))

    def test_repeat_beyond_the_window_is_found_at_its_height(self) -> None:
        fresh = [f"{number}@{number}" for number in range(2, 20)]
        blocks = chain_of(["a@1"], *([one] for one in fresh), ["a@1", "late@1", "9@9"])
        with (
            patch.multiple("ordain_client.repeats", WINDOW=4 * RECORD, KEPT_MAX=8 * RECORD),
            patch("ordain_client.earlier.WINDOW", 4 * RECORD),
            serving(blocks) as client,
        ):
            for _ in range(2):
                self.assertEqual(texts(client, 0), ["a@1", *fresh, "late@1"])

    def test_search_at_its_limit_uses_the_window_and_drops_nothing_new(self) -> None:
        blocks = chain_of(["a@1"], ["b@2"], ["c@3"], ["late@1"], ["late@1", "a@1", "later@1"])
        with patch("ordain_client.earlier.ENTRY_BYTES_MIN", 1 << 29), serving(blocks) as client:
            self.assertEqual(texts(client, 5), ["later@1"])
            self.assertEqual(len(client._filters._earlier[1]._keys), 2)

    def test_late_transactions_share_one_search(self) -> None:
        blocks = chain_of(["a@1"], ["b@2"], ["c@3"], ["d@1", "e@1"], ["f@2", "g@3"])
        spy = patch.object(Client, "_reread", autospec=True, side_effect=Client._reread)
        with spy as reads, serving(blocks) as client:
            self.assertEqual((len(texts(client, 4)), reads.call_count), (4, 1))

    def test_heights_in_any_order_read_each_block_once(self) -> None:
        late = ["d@4", "a@1", "e@3", "a@1", "f@2", "g@1", "h@4"]
        blocks = chain_of(["a@1"], ["b@2"], ["c@3"], ["x@4"], late)
        with patch("ordain_client.client.transactions", side_effect=transactions) as reads, serving(blocks) as client:
            self.assertEqual(texts(client, 5), ["d@4", "e@3", "f@2", "g@1", "h@4"])
        self.assertEqual([call.args[1].number for call in reads.call_args_list], [5, 4, 1, 3, 2])

    def test_search_forgets_its_blocks_beyond_twice_the_limit(self) -> None:
        blocks = chain_of(
            *([f"{number}@{number}"] for number in range(1, 10)), [f"late{at}@{at}" for at in range(1, 9)]
        )
        with patch("ordain_client.earlier.ENTRY_BYTES_MIN", 1 << 30), serving(blocks) as client:
            self.assertEqual(len(texts(client, 10)), 8)
            self.assertEqual(len(client._filters._earlier[1]._keys), 2)

    def test_cursor_saves_no_incomplete_window(self) -> None:
        with TemporaryDirectory() as folder:
            path, blocks = Path(folder, "cursor"), chain_of(["a"], ["b@2"], ["c@3"], ["a", "d"])
            with serving(blocks) as client:
                Cursor(path).save(next(client.follow(2)))
                cursor = Cursor(path)
                cursor.save(next(client.follow(cursor, until=4)))
            with serving(blocks) as client:
                self.assertEqual(texts(client, Cursor(path)), ["d"])


def reporting(*heights: int) -> Any:
    """Makes four BFT members report these heights. A member with the height 0 is down."""

    def deliver(orderer: Orderer, *_: object, **__: object) -> Iterator[Block]:
        if not (height := heights[int(orderer.address[-1])]):
            raise UnavailableError("down")
        return iter([replace(BFT[0], number=height - 1)])

    return patch.object(Orderer, "deliver", deliver)


def respond(responses: list[list[int]], needed: int) -> list[int]:
    if len(found := responses.pop(0) if len(responses) > 1 else responses[0]) < needed:
        raise UnavailableError
    return found


class HeightTest(unittest.TestCase):
    def test_shared_heights_give_the_expected_end(self) -> None:
        for case in cases("ends"):
            try:
                end = agreed_end(case["members"], partial(respond, [case["heights"], case["later"]]))
            except UnavailableError:
                end = None
            self.assertEqual(end, case["end"], case["name"])

    def test_end_is_unknown_with_one_of_four_members(self) -> None:
        with members(*[LOST] * 4) as (client, _), reporting(0, 0, 0, 1):
            self.assertRaises(UnavailableError, client.height)
            self.assertRaises(UnavailableError, texts, client, 0)

    def test_end_is_unknown_if_four_of_seven_members_are_listed(self) -> None:
        seven = patch("ordain_client.trust.bft_consenters", return_value=[None] * 7)
        with members(*[LOST] * 4) as (client, _), reporting(5, 5, 5, 5), seven:
            self.assertRaises(UnavailableError, client.height)

    def test_one_member_cannot_raise_the_height_in_a_nonce(self) -> None:
        for heights, expected in (((999, 5, 5, 5), 5), ((999, 5, 0, 0), 5), ((999, 0, 0, 0), None)):
            with members(*[LOST] * 4) as (client, _), reporting(*heights):
                self.assertEqual(stated_height(in_doubt(client).nonce, 2**40), expected)

    def test_prepared_transaction_has_the_height_in_its_nonce(self) -> None:
        with members(*[LOST] * 4) as (client, _), reporting(999, 5, 5, 5):
            self.assertEqual(stated_height(client.prepare("x").nonce, 2**40), 5)


class CursorTest(unittest.TestCase):
    def setUp(self) -> None:
        folder = TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        self.shared = self.folder / "shared"

    def assert_saves(self, path: Path, index: int) -> None:
        place = Place("test", 7, "00" * 32, index)
        Cursor(path).save(Transaction(b"", "", "", place))
        self.assertEqual(Cursor(self.shared).place, place)

    def test_unsavable_cursor_fails_on_opening_and_saving(self) -> None:
        self.assertRaisesRegex(FileError, "cannot save", Cursor, self.folder / "none/cursor")
        self.assert_saves(self.shared, 1)
        cursor = Cursor(self.shared)
        with patch("os.fsync", side_effect=OSError(errno.EIO, "I/O error")):
            self.assertRaisesRegex(FileError, "cannot save", Cursor, self.shared)
            self.assertRaises(FileError, cursor.save, Transaction(b"", "", "", Place("test", 8, "00", 0)))
        self.assertEqual(list(self.folder.iterdir()), [self.shared])

    def test_saves_through_links_reach_the_shared_file(self) -> None:
        (symbolic := self.folder / "symbolic").symlink_to("shared")
        self.assert_saves(symbolic, 1)
        self.assert_saves(symbolic, 10)
        os.link(self.shared, self.folder / "hard")
        self.assert_saves(self.folder / "hard", 2)

    def test_mounted_cursor_is_overwritten(self) -> None:
        self.assert_saves(self.shared, 10)
        with patch.object(Path, "replace", side_effect=OSError(errno.EBUSY, "busy")):
            self.assert_saves(self.shared, 2)
        self.assertEqual(list(self.folder.iterdir()), [self.shared])
