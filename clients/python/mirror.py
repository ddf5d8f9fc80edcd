"""Copies a channel's transactions into SQLite, each exactly once. Safe to kill and to run again."""

import sqlite3
import sys
from contextlib import closing

from ordain_client import Client

# Anyone can copy an ID. A transaction without a valid signer has no msp_id, and only excludes others with its data.
SCHEMA = """
CREATE TABLE IF NOT EXISTS transactions
    (id INTEGER PRIMARY KEY, position TEXT, block INTEGER, tx_id TEXT, msp_id TEXT, data BLOB);
CREATE UNIQUE INDEX IF NOT EXISTS signed ON transactions (tx_id, msp_id) WHERE msp_id != '';
CREATE UNIQUE INDEX IF NOT EXISTS unsigned ON transactions (tx_id, data) WHERE msp_id = '';
"""
IS_SIGNED = "SELECT 1 FROM transactions WHERE tx_id = ? AND msp_id != ''"


def main(connection_file: str, path: str) -> None:
    with Client(connection_file) as client, closing(sqlite3.connect(path)) as database:
        database.executescript(SCHEMA)
        last = database.execute("SELECT position FROM transactions ORDER BY id DESC LIMIT 1").fetchone()
        # The indexes reject repeats of any age, so the client need not look for them.
        for one in client.follow(last[0] if last else 0, drop_repeats=False):
            if not one.msp_id and database.execute(IS_SIGNED, (one.tx_id,)).fetchone():
                continue  # a forged copy, or a repeat whose signer has since been revoked
            row = (one.position, one.block, one.tx_id, one.msp_id, one.data)
            with database:  # commits the data and the position together
                database.execute("INSERT OR IGNORE INTO transactions VALUES (NULL, ?, ?, ?, ?, ?)", row)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit("usage: mirror.py CONNECTION-FILE DATABASE")
    main(*sys.argv[1:])
