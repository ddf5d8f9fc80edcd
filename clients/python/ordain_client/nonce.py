"""Nonces that state a height below which their transaction cannot be (docs/spec/clients.md, "Heights in nonces")."""

import secrets

MARKER = b"OTN1"
NONCE_BYTES = 24
RANDOM_AT = len(MARKER) + 8


def new_nonce(height: int) -> bytes:
    """`height` is one that the channel has reached, or 0 if none is known."""
    prefix = MARKER + height.to_bytes(8, "big") if height else b""
    return prefix + secrets.token_bytes(NONCE_BYTES - len(prefix))


def stated_height(nonce: bytes, block: int) -> int | None:
    """The height in the nonce of a transaction in `block`, unless that block disproves it."""
    height = int.from_bytes(nonce[len(MARKER) : RANDOM_AT], "big")
    return height if len(nonce) == NONCE_BYTES and nonce.startswith(MARKER) and 0 < height <= block else None
