"""Recorded chains, and clients whose orderers are mocks."""

import json
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import NamedTemporaryFile
from unittest.mock import AsyncMock, patch

from ordain_client import (
    AsyncClient,
    Client,
    SignedTransaction,
    UnknownOutcomeError,
)
from ordain_client.deadline import Deadline
from ordain_client.loop import result_of
from ordain_client.messages import Block, Message, encode
from ordain_client.orderer import Orderer
from ordain_client.signer import read_identity
from ordain_client.statuses import Answer, Disposition
from ordain_client.trust import Trust

ROOT = Path(__file__).resolve().parents[3]


def chain(name: str) -> list[Block]:
    folder = ROOT / "tests/vectors/ecdsa/chain" / name
    return [Block.read(file.read_bytes()) for file in sorted(folder.glob("o1-*.block"))]


BFT, RAFT = chain("bft-four"), chain("raft-three")
MSP = ROOT / "tests/vectors/ecdsa/crypto/peerOrganizations/org1.vec.test/users/User1@org1.vec.test/msp"
USER = read_identity("OrdererMSP", MSP)


def trust(first: list[Block], others: list[Block], genesis: Block | None) -> Trust[int]:
    return Trust(range(4), genesis, lambda node, number: (others if node else first)[number])


ORDERERS = ROOT / "tests/vectors/ecdsa/crypto/ordererOrganizations/ord.vec.test"


def signed(block: Block, msp: Path) -> Block:
    identity = read_identity("OrdererMSP", msp)
    value, header = encode({1: encode({1: block.last_config})}), encode({1: identity.creator})
    signature = encode({1: header, 2: identity.sign(value + header + block.header_bytes())})
    return replace(block, metadata=Message(encode({1: value, 2: signature})))


def config_block(config: bytes, kind: int = 1, padding: bytes = b"") -> Block:
    payload = encode({1: encode({1: encode({1: kind})}), 2: config}) + padding
    return replace(BFT[0], entries=[encode({1: payload, 2: b"signature"})])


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
    ended: Future[None] = Future()

    def has_passed(deadline: Deadline) -> bool:
        attempts[deadline] += 1
        return attempts[deadline] > 3

    async def broadcast(orderer: Orderer, request: bytes, is_idempotent: bool) -> Answer:
        member, height = int(orderer.address[-1]), Message(request).number(14)
        if is_idempotent and is_old:
            return Answer.read(encode({1: 400}), True)
        if is_idempotent and not height and answers[member]:
            return Answer(Disposition.STALE, "", height=1 + 5 * len(copies))
        copies.append((member, height))
        if not answers[member]:
            await result_of(ended)
        return answers[member] or LOST

    with (
        patch.object(Deadline, "has_passed", has_passed),
        patch("ordain_client.deadline.PAUSE", 0),
        patch.object(Orderer, "broadcast", broadcast),
        patch.object(Orderer, "ping", AsyncMock()),
        patch.object(Orderer, "deliver", lambda *_, **__: iter((BFT if len(answers) == 4 else RAFT)[:1])),
        client_with(len(answers)) as client,
    ):
        try:
            yield client, copies
        finally:
            ended.set_result(None)


def prepared(client: Client, data: str = "x") -> SignedTransaction:
    """Like `prepare`, but with the height that the client already knows, so that no orderer is asked."""
    return client._submitter.sign(data.encode())


def in_doubt(client: Client) -> SignedTransaction:
    """Returns the transaction of a `submit(data)` whose outcome is unknown."""
    try:
        client.submit("x")
    except UnknownOutcomeError as error:
        return error.transaction
    raise AssertionError("the transaction was ordered")


def asynchronous(client: Client) -> AsyncClient:
    wrapper = AsyncClient.__new__(AsyncClient)
    wrapper._client = client
    return wrapper
