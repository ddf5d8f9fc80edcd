"""Positions, and the config under which a stream verifies its blocks."""

import unittest
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from hashlib import sha256
from tempfile import TemporaryDirectory
from unittest.mock import AsyncMock, patch

from ordain_client import Client, ClosedError, Cursor, PositionLostError, RefusedError, UnavailableError, UntrustedError
from ordain_client.config import ChannelConfig
from ordain_client.messages import Block, Message
from ordain_client.orderer import Orderer

from .fixtures import BFT, ORDERERS, RAFT, client_with, signed, trust
from .updates import BATCH_SIZE, NODES_ONLY, updated

NODE, ADMIN = "orderers/o1.ord.vec.test/msp", "users/Admin@ord.vec.test/msp"
DATA, CLOSED = RAFT[1].entries[:1], updated(RAFT[0], NODES_ONLY)
"""A config under which ADMIN can no longer sign blocks."""
MISSING = replace(RAFT[1])
"""A block that its node refuses to deliver."""


def extended(blocks: list[Block], entries: list[bytes], last_config: int = 0, signer: str = NODE) -> list[Block]:
    block = Block(
        len(blocks), blocks[-1].hash(), sha256(b"".join(entries)).digest(), entries, last_config, Message(b"")
    )
    return [*blocks, signed(block, ORDERERS / signer)]


@contextmanager
def serving(*chains: list[Block], alone: Block | None = None) -> Iterator[Client]:
    """A node with an empty chain is down. `alone` replaces its block in requests for only that block."""

    def deliver(orderer: Orderer, request: bytes, *_: object, **__: object) -> Iterator[Block]:
        blocks, seek = chains[int(orderer.address[-1])], Message(request).message(1).message(2)
        if not blocks:
            raise UnavailableError("down")
        first, last = (len(blocks) - 1 if at.all(1) else at.message(3).number(1) for at in map(seek.message, (1, 2)))
        if first >= len(blocks) or any(block is MISSING for block in blocks[first : last + 1]):
            raise RefusedError("not found", status=404)
        return iter([alone] if alone and first == last == alone.number else blocks[first : last + 1])

    with (
        patch.object(Orderer, "ping", AsyncMock()),
        patch.object(Orderer, "deliver", deliver),
        client_with(len(chains), 0, channel="raft-three") as client,
    ):
        yield client


def positions(client: Client, start: int | str | Cursor = 0) -> list[str]:
    return [transaction.position for transaction in client.follow(start, until="end", drop_repeats=False)]


class PositionTest(unittest.TestCase):
    BLOCKS = extended(extended(RAFT[:1], DATA * 2), DATA * 2)
    LAST = f"raft-three:2:1:{BLOCKS[2].hash().hex()}"

    def test_follow_resumes_after_each_position(self) -> None:
        with serving(self.BLOCKS) as client:
            every = positions(client)
            self.assertEqual(every[3:], [self.LAST])
            for count, position in enumerate(every, 1):
                self.assertEqual(positions(client, position), every[count:])

    def test_position_is_lost_on_a_different_chain(self) -> None:
        with serving(extended(self.BLOCKS[:2], DATA * 3)) as client:
            self.assertRaises(PositionLostError, positions, client, self.LAST)
            self.assertRaises(PositionLostError, next, client.follow(self.LAST))

    def test_position_is_not_lost_while_the_nodes_may_lag(self) -> None:
        for chains in ([self.BLOCKS[:1]], [self.BLOCKS[:2]] * 2, [self.BLOCKS[:2], []]):
            with serving(*chains) as client:
                self.assertRaisesRegex(UnavailableError, "lack block 2", positions, client, self.LAST)
                self.assertRaisesRegex(UnavailableError, "lack block 2", next, client.follow(self.LAST))

    def test_cursor_file_is_valid_on_a_lagging_node(self) -> None:
        blocks = list(self.BLOCKS)
        with TemporaryDirectory() as folder, serving(blocks) as client:
            cursor = Cursor(f"{folder}/cursor")
            cursor.save(next(client.follow(2, drop_repeats=False)))
            last = blocks.pop()
            self.assertEqual(positions(client, cursor), [])
            blocks.append(last)
            self.assertEqual(positions(client, cursor), [self.LAST])

    def test_malformed_or_foreign_position_is_rejected(self) -> None:
        changed = [self.LAST.replace(":2:", block) for block in (":-2:", ":02:", "::", ":")]
        with serving(self.BLOCKS) as client:
            for text in ("", self.LAST[:-1], f"{self.LAST}\n", f"other-{self.LAST}", *changed):
                self.assertRaises(ValueError, client.follow, text)


class CurrentConfigTest(unittest.TestCase):
    BLOCKS = extended(extended(extended(RAFT[:1], DATA, 0, ADMIN), CLOSED, 2), DATA, 2)

    def test_block_that_names_an_older_config_is_rejected(self) -> None:
        for signer in (ADMIN, NODE):
            with serving(extended(self.BLOCKS, DATA, 0, signer)) as client:
                for start in (0, 4):
                    self.assertRaisesRegex(UntrustedError, "block 4 ", positions, client, start)

    def test_config_block_is_verified_under_the_config_of_the_stream(self) -> None:
        entries = updated(self.BLOCKS[2], BATCH_SIZE)
        with serving(extended(self.BLOCKS, entries, 4, ADMIN), alone=replace(self.BLOCKS[3], last_config=0)) as client:
            self.assertRaisesRegex(UntrustedError, "block 4 ", positions, client)

    def test_first_block_cannot_hide_that_it_is_a_config(self) -> None:
        with serving(extended(extended(self.BLOCKS[:2], CLOSED, 0, ADMIN), DATA, 0, ADMIN)) as client:
            self.assertRaisesRegex(UntrustedError, "block 3 ", positions, client, 2)

    def test_resumed_stream_keeps_a_config_that_the_node_hides(self) -> None:
        other = extended(extended(self.BLOCKS[:2], DATA), DATA)
        for hidden in ([MISSING, self.BLOCKS[3]], [other[2], self.BLOCKS[3]], [other[2], MISSING], other[2:]):
            blocks = extended(self.BLOCKS, DATA, 2)
            with serving(blocks) as client:
                last = positions(client)[-1]
                blocks[:] = extended(extended(self.BLOCKS, DATA, 0, ADMIN), DATA, 0, ADMIN)
                blocks[2:4] = hidden
                self.assertRaisesRegex(UntrustedError, "block 4 is not signed", positions, client, last)

    def test_earlier_blocks_and_a_restored_chain_stay_readable(self) -> None:
        blocks = list(self.BLOCKS)
        with serving(blocks) as client:
            self.assertEqual(positions(client), positions(client, 1))
            blocks[:] = extended(extended(extended(blocks[:2], DATA), DATA), DATA)
            self.assertEqual([len(positions(client, start)) for start in (3, 4)], [2, 1])


def grown(blocks: list[Block], count: int, signer: str = NODE) -> list[Block]:
    return grown(extended(blocks, DATA, 0, signer), count - 1, signer) if count else blocks


def unsigned(block: Block) -> Block:
    return replace(block, metadata=Message(b""))


class RunTest(unittest.TestCase):
    BLOCKS = grown(RAFT[:1], 14)
    """Its runs end with the blocks 0, 2, 6 and 14."""

    def assert_ends_before(self, number: int, blocks: list[Block]) -> None:
        found: list[int] = []
        with serving(blocks) as client, self.assertRaisesRegex(UntrustedError, f"block {number} "):
            found.extend(one.block for one in client.follow(0, until="end", drop_repeats=False))
        self.assertEqual(found, list(range(1, number)))

    def test_only_the_last_signature_of_each_run_is_checked(self) -> None:
        for size, expected in ((0, [2, 6, 14]), (1 << 19, [2, 4, 6, 8, 10, 12, 14])):
            spy = patch.object(ChannelConfig, "has_signed", autospec=True, side_effect=ChannelConfig.has_signed)
            with serving([replace(block, size=size) for block in self.BLOCKS]) as client, spy as checks:
                self.assertEqual(len(positions(client)), 14)
            self.assertEqual([call.args[1].number for call in checks.call_args_list], expected)

    def test_no_block_is_returned_without_a_signature_that_covers_it(self) -> None:
        valid, block, later = self.BLOCKS[:9], self.BLOCKS[9], self.BLOCKS[10:]
        self.assert_ends_before(9, valid + list(map(unsigned, [block, *later])))
        for other in (
            unsigned(extended(valid, DATA * 2)[9]),
            replace(block, entries=DATA * 2),
            replace(block, entries=[DATA[0][:9], DATA[0][9:]]),
            replace(block, last_config=1),
        ):
            self.assert_ends_before(9, [*valid, other, *later])

    def test_run_cannot_hide_a_config_block(self) -> None:
        self.assert_ends_before(4, grown(extended(self.BLOCKS[:4], CLOSED, 0), 2, ADMIN))

    def test_run_on_bft_needs_a_quorum_but_no_confirmation(self) -> None:
        end = next((block.number for block in BFT[1:] if block.is_config()), len(BFT))
        run, known = BFT[1 : end + 1], trust(BFT[:1], BFT[:1], BFT[0])
        known.check(BFT[0], 0)
        config = known.config_of(BFT[0])
        assert config
        self.assertFalse(known.verifies_run(BFT[0], [*run[:-1], unsigned(run[-1])], 0, config))
        self.assertTrue(known.verifies_run(BFT[0], [unsigned(run[0]), *run[1:]], 0, config))

    def test_stream_that_times_out_after_a_block_is_reopened_silently(self) -> None:
        def interrupted(orderer: Orderer, request: bytes, *_: object, **__: object) -> Iterator[Block]:
            blocks = list(deliver(orderer, request, 0))
            yield from blocks[:4]
            if blocks[4:]:
                raise UnavailableError("deadline exceeded")

        with serving(self.BLOCKS) as client, patch("ordain_client.chain.log_failure") as log:
            deliver = Orderer.deliver
            with patch.object(Orderer, "deliver", interrupted):
                self.assertEqual((len(positions(client)), log.call_count), (14, 0))

    def test_stream_that_fails_after_its_last_block_is_complete(self) -> None:
        def without_status(orderer: Orderer, request: bytes, *_: object, **__: object) -> Iterator[Block]:
            if not (blocks := list(deliver(orderer, request, 0))):
                raise RefusedError("BAD_REQUEST")
            yield from blocks
            raise UnavailableError("deadline exceeded")

        with serving(self.BLOCKS) as client:
            deliver, chain = Orderer.deliver, client._chain
            preferred = chain.newest(1)[0]
            with patch.object(Orderer, "deliver", without_status):
                runs = list(chain._deliver(preferred, 1, 3))
        self.assertEqual([block.number for run, _ in runs for block in run], [1, 2, 3])

    def test_closing_ends_follow_within_a_run(self) -> None:
        with serving(self.BLOCKS) as client:
            transactions = client.follow(0, until="end", drop_repeats=False)
            next(one for one in transactions if one.block == 8)
            client.close()
            self.assertRaises(ClosedError, next, transactions)
