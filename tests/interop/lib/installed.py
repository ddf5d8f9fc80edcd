"""installed.py FOLDER : uses the installed package with the files that installed-clients.sh prepared in FOLDER."""

import sys
import threading
import unittest
from itertools import islice
from pathlib import Path

from ordain_client import Client, ClosedError, FileError, RefusedError, verify_proof

FOLDER = Path(sys.argv.pop())


class InstalledPackage(unittest.TestCase):
    def test_follow_fails_over_past_a_pruned_node(self) -> None:
        with Client(FOLDER / "connection.json") as client:
            blocks = [transaction.block for transaction in islice(client.follow(2), 4)]
        self.assertEqual(blocks, [2, 3, 4, 5])

    def test_export_ends_and_each_position_has_a_proof(self) -> None:
        with Client(FOLDER / "connection.json") as client:
            receipt = client.submit_with_receipt("audited")
            self.assertEqual([transaction.block for transaction in client.follow(2, until=4)], [2, 3])
            *_, last = client.follow(2, until="end")
            self.assertEqual((last.tx_id, last.msp_id), (receipt.tx_id, "Org1MSP"))
            for position in (receipt, last):
                proof = client.proof(position)
                proven = verify_proof(proof.bytes, (FOLDER / "genesis.block").read_bytes())
                self.assertEqual(
                    (proven.data, proven.signer.subject, proven.time), (b"audited", last.signer, last.time)
                )
            self.assertRaisesRegex(RefusedError, "not a config block", client.proof, receipt, from_config=3)

    def test_block_pruned_on_all_nodes_is_named(self) -> None:
        with Client(FOLDER / "pruned.json") as client, self.assertRaisesRegex(RefusedError, "block 2, .* pruned"):
            next(client.follow(2))

    def test_every_accepted_curve_signs(self) -> None:
        for curve in ("P-224", "P-256", "P-384", "P-521"):
            with self.subTest(curve), Client(FOLDER / f"{curve}.json") as client:
                # Half of all signatures need their S normalised.
                for _ in range(4):
                    self.assertEqual(len(client.submit(curve)), 64)

    def test_other_key_types_are_rejected(self) -> None:
        for kind in ("RSA", "secp256k1"):
            with self.assertRaisesRegex(FileError, "unsupported key type"):
                Client(FOLDER / f"{kind}.json")

    def test_close_ends_follow_and_later_calls_fail(self) -> None:
        with Client(FOLDER / "connection.json") as client:
            transactions = client.follow(2)
            next(transactions)
            reader = threading.Thread(target=lambda: list(transactions))
            reader.start()
        reader.join()
        client.close()
        with self.assertRaises(ClosedError):
            client.submit("late")


unittest.main()
