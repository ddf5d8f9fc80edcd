"""Reads certificates and revocation lists as the orderers do (docs/spec/rules.md §10).

X.509 libraries reject some encodings that orderers accept, and choose other PEM blocks. A member could use either
difference to appear under another name, or to make a config unverifiable.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from itertools import islice
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa, utils
from cryptography.hazmat.primitives.serialization import load_der_public_key

from .signer import CURVE_ORDERS

BEGIN, END, DASHES = b"-----BEGIN ", b"-----END ", b"-----"
BOOLEAN, SEQUENCE, KEY_ID, VERSION, LIST_EXTENSIONS, EXTENSIONS = 0x01, 0x30, 0x80, 0xA0, 0xA0, 0xA3
UNIT, SUBJECT_KEY_ID, BASIC_CONSTRAINTS, AUTHORITY_KEY_ID = b"U\4\x0b", b"U\x1d\x0e", b"U\x1d\x13", b"U\x1d\x23"
KEY_USAGES, SERVER_USAGE, ANY_USAGE = b"U\x1d\x25", b"+\6\1\5\5\7\3\1", b"U\x1d\x25\0"
TEXT_ENCODINGS = {0x14: "latin-1", 0x1E: "utf-16-be"}
CA_HASHES = (hashes.SHA256(), hashes.SHA384(), hashes.SHA512())
ECDSA_ID, RSA_ID, SHA2_ID = map(bytes.fromhex, ("06082a8648ce3d0403", "06092a864886f70d0101", "06096086480165030402"))
"""Encoded object identifiers without their last arc."""
ED25519_ID, NULL = bytes.fromhex("06032b6570"), b"\5\0"
LIST_TAGS = re.compile(rb"\x02?\x30\x30.[\x17\x18]?\x30\xa0", re.DOTALL)
"""The fields of a revocation list: version, algorithm, issuer, one or two times, entries and extensions."""
UNUSABLE = (InvalidSignature, TypeError, UnsupportedAlgorithm, ValueError, x509.InvalidVersion)


def first_pem_block(text: bytes) -> bytes:
    """Returns the content of the first well-formed PEM block, whatever its label. Raises ValueError without one."""
    labels: set[bytes] = set()
    body: list[bytes] = []
    has_headers = False
    for line in (line.removesuffix(b"\r").rstrip(b" \t") for line in text.split(b"\n")):
        if labels and not body and b":" in line:
            has_headers = True
        elif b"-" not in line:
            body.append(line)
        else:
            if line.startswith(END) and line.removeprefix(END) in labels and (body or not has_headers):
                digits = b"".join(body).translate(None, b" \t\r")
                if len(digits) % 4 == 0 and re.fullmatch(rb"[A-Za-z0-9+/]*={0,2}", digits):
                    return base64.b64decode(digits)
            labels, body, has_headers = set(), [], False
        if line.startswith(BEGIN) and line.endswith(DASHES):
            labels.add(line.removeprefix(BEGIN))
    raise ValueError("no PEM block")


class _Element(NamedTuple):
    tag: int
    content: bytes
    whole: bytes


def _elements(der: bytes) -> Iterator[_Element]:
    """Stops at the first incomplete element, because orderers ignore data after the fields that they use."""
    at = 0
    while at + 2 <= len(der):
        start = at + 2 + max(der[at + 1] - 0x80, 0)
        end = start + (int.from_bytes(der[at + 2 : start], "big") if der[at + 1] >= 0x80 else der[at + 1])
        if end > len(der):
            return
        yield _Element(der[at], der[start:end], der[at:end])
        at = end


def _fields(sequence: bytes) -> Iterator[_Element]:
    return (field for outer in islice(_elements(sequence), 1) for field in _elements(outer.content))


def _encode(tag: int, content: bytes) -> bytes:
    length = len(content).to_bytes((len(content).bit_length() + 7) // 8, "big")
    return bytes([tag, len(content)] if len(content) < 0x80 else [tag, 0x80 + len(length), *length]) + content


def _bits(element: _Element) -> bytes:
    """The right-aligned value of a bit string."""
    unused, value = int.from_bytes(element.content[:1], "big"), element.content[1:]
    return (int.from_bytes(value, "big") >> unused).to_bytes(len(value), "big")


def _extensions(fields: list[_Element], tag: int) -> dict[bytes, bytes]:
    found: dict[bytes, bytes] = {}
    for extension in _fields(next((field.content for field in fields if field.tag == tag), b"")):
        name, value, *_ = (part.content for part in _elements(extension.content) if part.tag != BOOLEAN)
        found.setdefault(name, value)
    return found


def _pss_algorithm(arc: int, digest: hashes.HashAlgorithm, null: bytes) -> bytes:
    """Declares RSA-PSS with the hash function `arc` for the message and the mask, and a salt as long as the digest."""
    hashing = _encode(SEQUENCE, SHA2_ID + bytes([arc]) + null)
    parameters = hashing, _encode(SEQUENCE, RSA_ID + b"\x08" + hashing), bytes([2, 1, digest.digest_size])
    return RSA_ID + b"\x0a" + _encode(SEQUENCE, b"".join(_encode(*one) for one in enumerate(parameters, 0xA0)))


def unpadded(signature: bytes) -> bytes:
    """Removes the bytes after the two numbers of an ECDSA signature, which orderers ignore."""
    try:
        utils.decode_dss_signature(signature)  # much faster, and accepts no padding
    except ValueError:
        return signature[:1] + _encode(SEQUENCE, b"".join(one.whole for one in islice(_fields(signature), 2)))[1:]
    return signature


class Certificate:
    """The first certificate of a PEM text. Raises ValueError if it is malformed."""

    def __init__(self, pem: bytes) -> None:
        signed, _, signature = islice(_fields(first_pem_block(pem)), 3)
        fields = [field for at, field in enumerate(_elements(signed.content)) if at or field.tag != VERSION]
        serial, algorithm, issuer, _, subject, key_info, *optional = fields
        key_algorithm, key = islice(_elements(key_info.content), 2)
        self.signed = signed.whole
        """Identifies the certificate. Anyone can re-encode its other parts."""
        self.key = _bits(key)
        self._serial, self._issuer, self._subject = serial.content, issuer.whole, subject.whole
        self._algorithm, self._signature = algorithm.whole, _bits(signature)
        self._key_info = _encode(SEQUENCE, key_algorithm.whole + _encode(key.tag, b"\0" + self.key))
        self._extensions = _extensions(optional, EXTENSIONS)

    @cached_property
    def public_key(self) -> object:
        """None if the type of the key is unknown."""
        with suppress(*UNUSABLE):
            return load_der_public_key(self._key_info)
        return None

    @cached_property
    def curve_order(self) -> int | None:
        """None unless the key is an ECDSA key that orderers accept."""
        key = self.public_key
        return CURVE_ORDERS.get(key.curve.name) if isinstance(key, ec.EllipticCurvePublicKey) else None

    @cached_property
    def pem(self) -> bytes:
        """The certificate alone, in the usual encoding."""
        der = _encode(SEQUENCE, self.signed + self._algorithm + _encode(0x03, b"\0" + self._signature))
        lines = re.findall(rb".{1,64}", base64.b64encode(der))
        return b"\n".join([b"-----BEGIN CERTIFICATE-----", *lines, b"-----END CERTIFICATE-----", b""])

    @cached_property
    def units(self) -> list[bytes]:
        """The organisational units of the subject, in UTF-8."""
        attributes = (
            list(_elements(one.content)) for part in _fields(self._subject) for one in _elements(part.content)
        )
        values = (fields[1] for fields in attributes if len(fields) > 1 and fields[0].content == UNIT)
        return [one.content.decode(TEXT_ENCODINGS.get(one.tag, "utf-8"), "replace").encode() for one in values]

    def may_be_identity(self) -> bool:
        """False for a CA, and for extended key usages without that of a server."""
        is_ca = any(one.tag == BOOLEAN and any(one.content) for one in islice(self._extension(BASIC_CONSTRAINTS), 1))
        usages = {one.content for one in self._extension(KEY_USAGES)}
        return not is_ca and (not usages or not usages.isdisjoint({SERVER_USAGE, ANY_USAGE}))

    def _extension(self, name: bytes) -> Iterator[_Element]:
        return _fields(self._extensions.get(name, b""))

    def has_signed(self, message: bytes, signature: bytes, digest: hashes.HashAlgorithm) -> bool:
        """Like the orderers, accepts only the lower of the two ECDSA signatures, and ignores padding."""
        if not self.curve_order:
            return isinstance(self.public_key, ed25519.Ed25519PublicKey) and self._verifies(message, signature, digest)
        signature = unpadded(signature)
        is_valid = self._verifies(message, signature, digest)
        return is_valid and utils.decode_dss_signature(signature)[1] <= self.curve_order // 2

    def has_issued(self, other: Certificate) -> bool:
        """Ignores the validity periods, because blocks outlive certificates."""
        signature = unpadded(other._signature) if self.curve_order else other._signature
        return other._issuer == self._subject and self._has_certified(other.signed, signature)

    def has_revoked(self, other: Certificate, crl: bytes) -> bool:
        """Whether this CA has signed the revocation list, which is PEM or DER, and it includes the certificate.

        Never applies a list that the orderers ignore. An organisation could otherwise void the blocks of its consenter.
        """
        signed, algorithm, signature = islice(_fields(first_pem_block(crl) if crl.startswith(BEGIN) else crl), 3)
        fields = list(_elements(signed.content))
        if not (tags := LIST_TAGS.match(bytes(field.tag for field in fields))):
            return False
        fields = fields[tags.end() - 2 : tags.end()]
        entries = _elements(fields[0].content)
        if not any(serial.content == other._serial for one in entries for serial in islice(_fields(one.whole), 1)):
            return False
        named = next(_fields(_extensions(fields, LIST_EXTENSIONS).get(AUTHORITY_KEY_ID, b"")), None)
        own = next(_elements(self._extensions.get(SUBJECT_KEY_ID, b"")), None)
        if not named or not own or (named.tag, named.content) != (KEY_ID, own.content):
            return False
        return self._has_certified(signed.whole, _bits(signature), algorithm.content)

    def _has_certified(self, signed: bytes, signature: bytes, declared: bytes | None = None) -> bool:
        """Tries the `declared` algorithm, or else all algorithms."""
        usable = ((digest, pss) for names, digest, pss in self._algorithms() if declared in (None, *names))
        return any(self._verifies(signed, signature, digest, pss) for digest, pss in usable)

    def _algorithms(self) -> Iterator[tuple[list[bytes], hashes.HashAlgorithm, padding.PSS | None]]:
        """Yields each signature algorithm for this key: its standard identifiers, hash function and padding."""
        for arc, digest in enumerate(CA_HASHES, 1):
            if isinstance(self.public_key, rsa.RSAPublicKey):
                yield [RSA_ID + bytes([10 + arc]) + null for null in (b"", NULL)], digest, None
                pss = padding.PSS(padding.MGF1(digest), digest.digest_size)
                yield [_pss_algorithm(arc, digest, null) for null in (b"", NULL)], digest, pss
            elif self.curve_order:
                yield [ECDSA_ID + bytes([1 + arc]) + null for null in (b"", NULL)], digest, None
            else:
                yield [ED25519_ID], digest, None

    def _verifies(
        self, message: bytes, signature: bytes, digest: hashes.HashAlgorithm, pss: padding.PSS | None = None
    ) -> bool:
        key = self.public_key
        try:
            if isinstance(key, ec.EllipticCurvePublicKey):
                key.verify(signature, message, ec.ECDSA(digest))
            elif isinstance(key, ed25519.Ed25519PublicKey):
                key.verify(signature, message)
            elif isinstance(key, rsa.RSAPublicKey):
                key.verify(signature, message, pss or padding.PKCS1v15(), digest)
            else:
                return False
        except UNUSABLE:
            return False
        return True


def subject(pem: bytes) -> str:
    """The subject of a `Certificate.pem` as text; empty if it has no standard encoding."""
    try:
        return x509.load_pem_x509_certificate(pem).subject.rfc4514_string()
    except (*UNUSABLE, KeyError):
        return ""
