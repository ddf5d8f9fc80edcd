"""driver.py submit|follow CONNECTION-FILE : submits each input line, or follows the channel, and prints the IDs."""

import asyncio
import sys

from ordain_client import AsyncClient


async def main(role: str, connection_file: str) -> None:
    async with AsyncClient(connection_file) as client:
        if role == "submit":
            for line in sys.stdin:
                print(await client.submit(line), flush=True)
        else:
            async for transaction in client.follow():
                print(transaction.tx_id, flush=True)


asyncio.run(main(*sys.argv[1:]))
