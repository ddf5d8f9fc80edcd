"""follow.py CONNECTION_FILE COUNT : reads the first transactions of a channel with the Python package."""

import sys

from ordain_client import Client

if __name__ == "__main__":
    with Client(sys.argv[1]) as client:
        transactions = client.follow(0)
        for _ in range(int(sys.argv[2])):
            next(transactions)
