"""Makes and signs envelopes."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, utils
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from cryptography.x509 import load_pem_x509_certificate

from .messages import HeaderType, encode

P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551

PrivateKey = ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey
_T = TypeVar("_T")


@dataclass(frozen=True)
class Identity:
    """Who signs."""

    creator: bytes
    """MSP id and certificate, as in headers."""
    key: PrivateKey

    def sign(self, message: bytes) -> bytes:
        """Signs as orderers verify."""
        if isinstance(self.key, ed25519.Ed25519PrivateKey):
            return self.key.sign(message)
        r, s = utils.decode_dss_signature(self.key.sign(message, ec.ECDSA(hashes.SHA256())))
        # Of the two values of S that are valid, orderers accept the smaller one.
        return utils.encode_dss_signature(r, min(s, P256_ORDER - s))


def _parse_files(folder: Path, parse: Callable[[bytes], _T]) -> Iterator[tuple[Path, _T]]:
    """Parses the files of a folder in order of name, and skips those that cannot be read or parsed."""
    for path in sorted(folder.iterdir()):
        try:
            parsed = parse(path.read_bytes())
        except (OSError, TypeError, ValueError, UnsupportedAlgorithm):
            continue
        yield path, parsed


def read_identity(msp_id: str, folder: Path) -> Identity:
    """Reads an MSP folder: its certificate, and the key that belongs to it."""
    first = next(_parse_files(folder / "signcerts", load_pem_x509_certificate), None)
    if first is None:
        raise ValueError(f"{folder / 'signcerts'} has no certificate")
    certificate, parsed = first
    pem, public_key = certificate.read_bytes(), parsed.public_key()
    for _, key in _parse_files(folder / "keystore", lambda content: load_pem_private_key(content, password=None)):
        if isinstance(key, PrivateKey) and key.public_key() == public_key:
            return Identity(encode({1: msp_id, 2: pem}), key)
    raise ValueError(f"{folder / 'keystore'} has no P-256 or Ed25519 key that belongs to {certificate}")


class Signer:
    """Signs envelopes of one identity for one channel."""

    def __init__(self, channel: str, identity: Identity, tls_certificate_hash: bytes) -> None:
        self.channel = channel
        self._identity = identity
        self._tls_certificate_hash = tls_certificate_hash

    def tx_id(self, nonce: bytes) -> str:
        """The id of the transaction with this nonce."""
        return transaction_id(nonce, self._identity.creator)

    def envelope(self, kind: HeaderType, data: bytes, nonce: bytes) -> bytes:
        """A signed `common.Envelope`."""
        seconds, nanoseconds = divmod(time.time_ns(), 10**9)
        channel_header: dict[int, int | str | bytes] = {
            1: int(kind),
            3: encode({1: seconds, 2: nanoseconds}),
            4: self.channel,
            5: self.tx_id(nonce),
            8: self._tls_certificate_hash,
        }
        signature_header = {1: self._identity.creator, 2: nonce}
        header = encode({1: encode(channel_header), 2: encode(signature_header)})
        payload = encode({1: header, 2: data})
        return encode({1: payload, 2: self._identity.sign(payload)})


def transaction_id(nonce: bytes, creator: bytes) -> str:
    """SHA-256 of both in hex."""
    return hashlib.sha256(nonce + creator).hexdigest()
