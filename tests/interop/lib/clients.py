"""clients.py CONNECTION-FILE COUNT : submits COUNT transactions concurrently, and waits until all are in blocks.

Prints the IDs and texts before sending anything, and then the texts in block order.
"""

import sys
from concurrent.futures import ThreadPoolExecutor

from ordain_client import Client


def main(connection_file: str, count: str) -> None:
    client = Client(connection_file)
    signed = [client.prepare(f"python-{number}") for number in range(int(count))]
    for transaction in signed:
        print("signed", transaction.tx_id, transaction.data.decode())
    with ThreadPoolExecutor(8) as threads:
        submissions = threads.map(client.submit, signed)
        expected = {transaction.tx_id for transaction in signed}
        for committed in client.follow():
            if committed.tx_id in expected:
                print("committed", committed.data.decode(), flush=True)
                expected.remove(committed.tx_id)
            if not expected:
                break
        print("submitted", len(list(submissions)))
    client.submit(signed[0])  # once more, which must change nothing
    client.close()


main(*sys.argv[1:])
