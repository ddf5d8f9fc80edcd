"""submitter.py CONNECTION_FILE plain|prepared CALLERS EACH PAYLOAD : prints the CPU time per submission in µs."""

import asyncio
import os
import sys
import time

from ordain_client import AsyncClient, SignedTransaction


async def main(file: str, mode: str, callers: int, each: int, payload: int) -> None:
    async def submit(client: AsyncClient) -> None:
        for _ in range(each):
            data = os.urandom(payload)
            if mode == "prepared":
                await client.submit(SignedTransaction.from_bytes((await client.prepare(data)).to_bytes()))
            else:
                await client.submit(data)

    async with AsyncClient(file) as client:
        await client.submit("first")
        before = time.process_time()
        await asyncio.gather(*(submit(client) for _ in range(callers)))
        print((time.process_time() - before) * 1e6 / (callers * each))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], sys.argv[2], *map(int, sys.argv[3:])))
