"""Connection files, certificates and keys in the encodings of Windows programs."""

import json
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory

from ordain_client import FileError
from ordain_client.connection_file import ConnectionFile

from .fixtures import MSP, ORDERERS

TLS = ORDERERS / "orderers/o1.ord.vec.test/tls"
SETTINGS = {
    "channel": "bft-four",
    "identity": {"msp_id": "Org1MSP", "msp": "zwölf"},
    "tls": {"ca": "ca.crt", "certificate": "server.crt", "key": "server.key"},
    "orderers": [{"address": "127.0.0.1:0"}],
}


def read_saved_as(encoding: str, mark: str = "\ufeff", end: bytes = b"") -> ConnectionFile:
    texts = {"connection.json": json.dumps(SETTINGS, indent=2, ensure_ascii=False)}
    texts |= {path.name: path.read_text() for path in TLS.iterdir()}
    texts |= {f"zwölf/{name}/file": next((MSP / name).iterdir()).read_text() for name in ("signcerts", "keystore")}
    with TemporaryDirectory() as folder:
        for name, text in texts.items():
            Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
            Path(folder, name).write_bytes((mark + text.replace("\n", "\r\n")).encode(encoding) + end)
        return ConnectionFile.read(Path(folder, "connection.json"))


class EncodingTest(unittest.TestCase):
    def test_files_with_a_byte_order_mark_load_like_plain_ones(self) -> None:
        plain = read_saved_as("utf-8", mark="")
        for encoding in ("utf-8", "utf-16-le", "utf-16-be"):
            with self.subTest(encoding):
                self.assertEqual(read_saved_as(encoding).contents, plain.contents)

    def test_unmarked_or_truncated_utf_16_is_named_in_the_error(self) -> None:
        self.assertRaisesRegex(FileError, "UTF-16 without a byte-order mark", read_saved_as, "utf-16-le", mark="")
        self.assertRaisesRegex(FileError, "not valid UTF-16", read_saved_as, "utf-16-le", end=b"x")
