"""The parts of a channel config that determine who may sign blocks."""

from __future__ import annotations

from contextlib import suppress
from functools import lru_cache

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from .messages import Block, Message, bft_consenters, orderer_msps

SIGNATURES_MAX_FLOOR = 64
"""A block may have this many signatures, or four per consenter."""
MADE_FOR = b"for view"
"""Prefix of a nonce that identifies the view of its signature."""
UNUSABLE = (InvalidSignature, TypeError, UnsupportedAlgorithm, ValueError, x509.InvalidVersion)


def faulty_max(members: int) -> int:
    """How many members of a BFT channel may be faulty."""
    return max(members - 1, 0) // 3


class ChannelConfig:
    """The config in a config block. Raises ValueError if the block is malformed."""

    def __init__(self, block: Block) -> None:
        if not block.is_config():
            raise ValueError(f"block {block.number} is not a config block")
        self.channel = block.channel()
        self.consenters = bft_consenters(block)
        """The certificates of the consenters by id; empty unless the channel is of type BFT."""
        self._msps = orderer_msps(block)

    def is_orderer(self, serialized_identity: bytes) -> bool:
        """Whether an orderer organisation has issued the identity, and has not revoked it."""
        identity = Message(serialized_identity)
        return any(msp.bytes(1) == identity.bytes(1) and is_member(identity.bytes(2), msp) for msp in self._msps)

    def has_signed(self, block: Block) -> bool:
        """Whether the block has the signatures of a BFT quorum, or on other channels the signature of one orderer."""
        signatures = block.metadata.all(2)
        if len(signatures) > max(SIGNATURES_MAX_FLOOR, 4 * len(self.consenters)):
            return False
        if self.consenters:
            return self._has_quorum(block)
        return any(self._is_by_orderer(block, Message(signature)) for signature in signatures)

    def _is_by_orderer(self, block: Block, signature: Message) -> bool:
        creator = signature.message(1).bytes(1)
        signed = block.metadata.bytes(1) + signature.bytes(1) + block.header_bytes()
        return self.is_orderer(creator) and _accepts(Message(creator).bytes(2), signed, signature.bytes(2))

    def _has_quorum(self, block: Block) -> bool:
        """Whether a quorum of the consenters has signed the block in one view (docs/spec/bft.md)."""
        by_view: dict[bytes | None, set[int]] = {None: set()}
        for signature in map(Message, block.metadata.all(2)):
            header = signature.message(3)
            signer, nonce = header.uint32(1), header.bytes(2)
            signed = block.metadata.bytes(1) + signature.bytes(3) + block.header_bytes()
            if signer in self.consenters and _accepts(self.consenters[signer], signed, signature.bytes(2)):
                view = nonce[8:16] if nonce.startswith(MADE_FOR) and len(nonce) >= 16 else None
                by_view.setdefault(view, set()).add(signer)
        quorum = (len(self.consenters) + faulty_max(len(self.consenters)) + 2) // 2
        return any(len(signers | by_view[None]) >= quorum for signers in by_view.values())


@lru_cache(maxsize=16)
def is_member(pem: bytes, msp: Message) -> bool:
    """The orderers have validated the MSP's CAs. Expiry is ignored, because blocks outlive certificates."""
    for ca in [*msp.all(2), *msp.all(3)]:
        with suppress(*UNUSABLE):
            certificate, issuer = x509.load_pem_x509_certificate(pem), x509.load_pem_x509_certificate(ca)
            certificate.verify_directly_issued_by(issuer)
            return not any(_revokes(crl, issuer, certificate) for crl in msp.all(5))
    return False


def _revokes(content: bytes, issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    crl = x509.load_pem_x509_crl(content) if b"-----BEGIN" in content else x509.load_der_x509_crl(content)
    key = issuer.public_key()
    return (
        crl.get_revoked_certificate_by_serial_number(certificate.serial_number) is not None
        and isinstance(key, ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey | rsa.RSAPublicKey)
        and crl.is_signature_valid(key)
    )


def _accepts(certificate: bytes, signed: bytes, signature: bytes) -> bool:
    """Orderers ignore padding, so a faulty member's padded signature may be part of a quorum."""
    return verifies(certificate, signed, signature) or verifies(certificate, signed, unpadded(signature))


def unpadded(signature: bytes) -> bytes:
    """Removes the bytes after the two numbers of an ECDSA signature."""
    try:
        start = end = 2 + max(signature[1] - 0x80, 0)
        for _ in range(2):
            end += 2 + signature[end + 1]
        length = [end - start] if end - start < 0x80 else [0x81, end - start]
        return bytes([signature[0], *length]) + signature[start:end]
    except (IndexError, ValueError):
        return signature


def verifies(certificate: bytes, signed: bytes, signature: bytes) -> bool:
    """Whether the key of a PEM certificate has made the signature."""
    try:
        key = x509.load_pem_x509_certificate(certificate).public_key()
        if isinstance(key, ec.EllipticCurvePublicKey):
            key.verify(signature, signed, ec.ECDSA(hashes.SHA256()))
        elif isinstance(key, ed25519.Ed25519PublicKey):
            key.verify(signature, signed)
        else:
            return False
    except UNUSABLE:
        return False
    return True
