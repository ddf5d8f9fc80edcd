"""Signatures that BFT members have made in different views (docs/spec/bft.md 1.3)."""

import unittest
from dataclasses import replace

from ordain_client.config import ChannelConfig
from ordain_client.messages import Block, Message, encode
from ordain_client.signer import read_identity

from .fixtures import BFT, ORDERERS


def signed_in(*views: int) -> Block:
    block, value = BFT[1], BFT[1].metadata.bytes(1)
    slot = encode({1: value})
    for member, view in enumerate(views, 1):
        identity = read_identity("OrdererMSP", ORDERERS / f"orderers/o{member}.ord.vec.test/msp")
        header = encode({1: member, 2: b"for view" + view.to_bytes(8, "big") + bytes(8)})
        slot += encode({2: encode({2: identity.sign(value + header + block.header_bytes()), 3: header})})
    return replace(block, metadata=Message(slot))


class ViewsTest(unittest.TestCase):
    def test_signatures_of_different_views_are_no_quorum(self) -> None:
        config = ChannelConfig(BFT[0])
        self.assertTrue(config.has_signed(signed_in(4, 4, 4)))
        self.assertFalse(config.has_signed(signed_in(4, 3, 4)))
