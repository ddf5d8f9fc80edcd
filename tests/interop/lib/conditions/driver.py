"""driver.py ROLE CONNECTION-FILE : prints a line for each input line, or for each transaction with the role `follow`.

`submit` prints the ID, and cancels the line "abandoned" after a second. `prepare` prints a saved transaction in hex.
`resubmit` reads such lines, and prints the outcome. `next` reads a position, and prints the next one or "lost".
`cursor` reads the name of a cursor file, saves the next transaction in it, and prints that transaction's position.
"""

import asyncio
import sys

from ordain_client import (
    AsyncClient,
    Cursor,
    PositionLostError,
    RefusedError,
    SignedTransaction,
    UnknownOutcomeError,
)


async def resubmit(client: AsyncClient, saved: bytes) -> str:
    try:
        receipt = await client.submit_with_receipt(SignedTransaction.from_bytes(saved))
    except RefusedError as error:
        return f"refused: {error}"
    except UnknownOutcomeError as error:
        return f"unknown: {error}"
    return f"ordered {receipt.block} {receipt.index}"


async def next_position(client: AsyncClient, position: str) -> str:
    try:
        return (await anext(client.follow(position))).position
    except PositionLostError:
        return "lost"


async def handle(client: AsyncClient, role: str, line: str) -> str:
    if role == "next":
        return await next_position(client, line)
    if role == "cursor":
        cursor = Cursor(line)
        cursor.save(transaction := await anext(client.follow(cursor)))
        return transaction.position
    if role == "prepare":
        return (await client.prepare(line)).to_bytes().hex()
    if role == "resubmit":
        return await resubmit(client, bytes.fromhex(line))
    try:
        return await asyncio.wait_for(client.submit(line), 1 if line == "abandoned" else None)
    except asyncio.TimeoutError:
        return "cancelled"


async def main(role: str, connection_file: str) -> None:
    async with AsyncClient(connection_file) as client:
        if role == "follow":
            async for transaction in client.follow(drop_repeats=False):
                print(transaction.tx_id, flush=True)
        for line in sys.stdin:
            print(await handle(client, role, line.rstrip("\n")), flush=True)


asyncio.run(main(*sys.argv[1:]))
