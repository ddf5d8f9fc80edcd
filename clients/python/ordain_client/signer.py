"""Builds and signs envelopes."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, utils
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from cryptography.x509 import load_pem_x509_certificate

from .files import read_text
from .messages import HeaderType, Message, encode

CURVE_ORDERS = {
    "secp224r1": 2**224 - 0xE95D1F470FC1EC22D6BAA3A3D5C3,
    "secp256r1": 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551,
    "secp384r1": 2**384 - 0x389CB27E0BC8D220A7E5F24DB74F58851313E695333AD68D,
    "secp521r1": 2**521 - 0x5AE79787C40D069948033FEB708F65A2FC44A36477663B851449048E16EC79BF7,
}
"""The group orders of the ECDSA curves that orderers accept."""

PrivateKey = ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey
Parsed = TypeVar("Parsed")


@dataclass(frozen=True)
class Identity:
    """A signing identity."""

    creator: bytes
    """MSP id and certificate, as in headers."""
    key: PrivateKey

    def sign(self, message: bytes) -> bytes:
        """Returns a signature in the form that orderers accept."""
        if isinstance(self.key, ed25519.Ed25519PrivateKey):
            return self.key.sign(message)
        r, s = utils.decode_dss_signature(self.key.sign(message, ec.ECDSA(hashes.SHA256())))
        # Orderers accept only the lower of the two valid S values.
        return utils.encode_dss_signature(r, min(s, CURVE_ORDERS[self.key.curve.name] - s))

    def has_signed(self, message: bytes, signature: bytes) -> bool:
        """Whether `signature` is this identity's."""
        try:
            if isinstance(self.key, ed25519.Ed25519PrivateKey):
                self.key.public_key().verify(signature, message)
            else:
                self.key.public_key().verify(signature, message, ec.ECDSA(hashes.SHA256()))
        except InvalidSignature:
            return False
        return True


def read_identity(msp_id: str, folder: Path) -> Identity:
    """Reads an MSP folder: the first certificate that has a key in the keystore, and that key."""
    certificates = list(_parse_files(folder / "signcerts", lambda pem: (pem, load_pem_x509_certificate(pem))))
    if not certificates:
        raise ValueError(f"{folder / 'signcerts'} has no PEM certificate")
    keys = list(_parse_files(folder / "keystore", lambda pem: load_pem_private_key(pem, password=None)))
    for pem, certificate in certificates:
        for key in keys:
            if key.public_key() == certificate.public_key():
                return Identity(encode({1: msp_id, 2: pem}), _supported(key, folder))
    raise ValueError(f"{folder / 'keystore'} has no readable, unencrypted key that matches the certificate")


def _parse_files(folder: Path, parse: Callable[[bytes], Parsed]) -> Iterator[Parsed]:
    """Parses the files of a folder, and skips those that are unreadable or have other content."""
    for path in sorted(folder.iterdir()):
        try:
            yield parse(read_text(path))
        except (OSError, TypeError, ValueError, UnsupportedAlgorithm):
            continue


def _supported(key: object, folder: Path) -> PrivateKey:
    if isinstance(key, ed25519.Ed25519PrivateKey):
        return key
    if isinstance(key, ec.EllipticCurvePrivateKey) and key.curve.name in CURVE_ORDERS:
        return key
    raise ValueError(f"unsupported key type in {folder}: orderers accept Ed25519, P-224, P-256, P-384 and P-521")


class Signer:
    """Signs envelopes of one identity for one channel."""

    def __init__(self, channel: str, identity: Identity, tls_certificate_hash: bytes) -> None:
        self.channel = channel
        self._identity = identity
        self._tls_certificate_hash = tls_certificate_hash

    def tx_id(self, nonce: bytes) -> str:
        """The id of the transaction with this nonce."""
        return transaction_id(nonce, self._identity.creator)

    def has_signed(self, envelope: bytes) -> bool:
        """Whether the envelope's signature is this signer's."""
        message = Message(envelope)
        return self._identity.has_signed(message.bytes(1), message.bytes(2))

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
    """Returns the SHA-256 of the nonce and the creator, in hex."""
    return hashlib.sha256(nonce + creator).hexdigest()
