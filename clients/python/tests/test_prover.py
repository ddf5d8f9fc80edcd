"""When a proof may contain its whole block."""

import unittest
from unittest.mock import patch

from ordain_client import Proof, RefusedError, UnavailableError
from ordain_client.messages import HeaderType
from ordain_client.orderer import Orderer
from ordain_client.signer import Signer, read_identity

from .fixtures import MSP, RAFT
from .test_follow import extended, serving

ENTRY = Signer("raft-three", read_identity("Org1MSP", MSP), b"").envelope(HeaderType.MESSAGE, b"x", b"nonce")
BLOCKS = extended(RAFT[:1], [ENTRY])


def proof(*responses: Exception | None, **options: bool) -> Proof:
    """An orderer whose response is None lacks the method, as Fabric's do."""

    def sign_statement(orderer: Orderer, _: bytes) -> None:
        if error := responses[int(orderer.address[-1])]:
            raise error

    with serving(*[BLOCKS] * len(responses)) as client, patch.object(Orderer, "sign_statement", sign_statement):
        client._patience = 1
        return client.proof(next(client.follow()), **options)


class DisclosureTest(unittest.TestCase):
    def test_disclosure_is_refused_by_default(self) -> None:
        self.assertRaisesRegex(RefusedError, "too few orderers .* other transactions.*whole_block=True", proof, None)

    def test_block_is_disclosed_on_request_if_no_orderer_can_sign(self) -> None:
        for last in (None, RefusedError("pruned", status=404)):
            self.assertTrue(proof(None, None, last, whole_block=True).proven.discloses_block)

    def test_orderer_that_may_sign_later_prevents_the_disclosure(self) -> None:
        for last in (UnavailableError("down"), RefusedError("lags", status=403)):
            self.assertRaisesRegex(UnavailableError, f"0 signed; {last}", proof, None, None, last, whole_block=True)
