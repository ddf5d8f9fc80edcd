"""Reads the connection file: the channel, the client identity and the nodes (docs/start.md)."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from datetime import datetime, timezone
from functools import partial
from pathlib import Path
from typing import Any

import grpc
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from .errors import FileError
from .files import BLOCK_BYTES_MAX, read_file, read_text
from .messages import Block
from .signer import Signer, read_identity

IDENTITY = {"msp_id": str, "msp": str}
TLS = {"ca": str, "certificate?": str, "key?": str, "server_name?": str}
SCHEMA = {
    "channel": str,
    "genesis?": str,
    "identity": IDENTITY,
    "identities?": [IDENTITY],
    "tls?": TLS,
    "admin_tls?": TLS,
    "operations_tls?": TLS,
    "orderers": [{"address": str, "admin?": str, "operations?": str}],
}
"""A question mark indicates an optional field."""

TlsPems = tuple[bytes, bytes | None, bytes | None]
"""The CAs, the key and the certificate."""


@dataclass(frozen=True)
class ConnectionFile:
    """The loaded contents of a connection file."""

    signer: Signer
    addresses: list[str]
    credentials: grpc.ChannelCredentials | None
    """None if TLS is disabled."""
    server_name: str | None
    genesis: Block | None
    tls_certificate: x509.Certificate | None = None
    tls_pems: TlsPems | None = field(default=None, repr=False)
    contents: object = field(default=None, repr=False)
    """Changes when a certificate file does."""
    reload: Callable[[], ConnectionFile] | None = field(default=None, repr=False)
    genesis_path: Path | None = None
    own_nodes: tuple[str, ...] = ()
    """The listed nodes that have an admin address, and so belong to the file's operator."""

    @classmethod
    def read(cls, path: Path) -> ConnectionFile:
        """Reads the connection file and the files that it refers to."""
        try:
            if b"\0" in (text := read_text(path)):
                raise ValueError("found a NUL character, as in UTF-16 without a byte-order mark; save it as UTF-8 text")
            settings = json.loads(text.decode())
            if isinstance(settings, dict) and "organizations" in settings:
                raise ValueError("this is a Fabric connection profile; write a connection file (docs/start.md)")
            _validate(settings, SCHEMA, "")
            return cls._load(settings, path.parent)
        except (OSError, RecursionError, TypeError, ValueError) as error:
            raise FileError(f"{path}: {error}") from error

    @classmethod
    def _load(cls, settings: dict[str, Any], folder: Path) -> ConnectionFile:
        channel, identity, tls = settings["channel"], settings["identity"], settings.get("tls") or {}
        if not re.fullmatch(r"[a-z][a-z0-9.-]{0,248}", channel):
            raise ValueError(f"channel {channel!r} is invalid: use a-z, digits, '.' and '-', and start with a letter")
        addresses = [parse_address(orderer["address"]) for orderer in settings["orderers"]]
        if not addresses:
            raise ValueError("orderers is empty")
        pems, certificate = _load_tls(tls, folder) if tls else (None, None)
        certificate_hash = certificate.fingerprint(SHA256()) if certificate else b""
        loaded = read_identity(identity["msp_id"], folder / identity["msp"])
        signer = Signer(channel, loaded, certificate_hash)
        genesis_path = (folder / settings["genesis"]).absolute() if settings.get("genesis") else None
        genesis = _load_genesis(folder / settings["genesis"]) if genesis_path else None
        credentials = grpc.ssl_channel_credentials(*pems) if pems else None
        contents, reload = (loaded.creator, pems), partial(cls._load, settings, folder.absolute())
        server_name = tls.get("server_name")
        own = tuple(parse_address(orderer["address"]) for orderer in settings["orderers"] if orderer.get("admin"))
        return cls(
            signer, addresses, credentials, server_name, genesis, certificate, pems, contents, reload, genesis_path, own
        )

    def trusts(self, cas: list[bytes]) -> bool:
        """Whether these PEM CAs add nothing."""
        return not self.tls_pems or all(ca in self.tls_pems[0] for ca in cas)

    def only_trusting(self, cas: list[bytes]) -> ConnectionFile:
        """Returns a copy with other PEM CAs. Keeps the CAs if there are none, because gRPC would use public ones."""
        if not self.tls_pems or not cas:
            return self
        pems = (b"\n".join(cas), *self.tls_pems[1:])
        return replace(self, credentials=grpc.ssl_channel_credentials(*pems), tls_pems=pems)

    def connection_advice(self) -> str:
        """The next step after a failed connection."""
        if not self.credentials:
            return "check that the node is running; if it uses TLS, add tls to the connection file"
        if self.tls_certificate and self.tls_certificate.not_valid_after_utc < datetime.now(timezone.utc):
            return "the TLS client certificate has expired: renew it, or correct this machine's clock"
        return (
            "check that the node is running; if TLS fails, check tls.ca and tls.server_name, whether the node "
            "requires a client certificate, and this machine's clock"
        )


def _validate(value: Any, schema: Any, name: str) -> None:
    kind = str if schema is str else type(schema)
    if not isinstance(value, kind):
        expected = "a string" if kind is str else "a list" if kind is list else "an object"
        raise ValueError(f"{name or 'the content'} " + ("is missing" if value is None else f"must be {expected}"))
    if isinstance(value, list):
        for index, element in enumerate(value):
            _validate(element, schema[0], f"{name}[{index}]")
    if isinstance(value, dict):
        fields, prefix = {key.rstrip("?"): inner for key, inner in schema.items()}, name and f"{name}."
        # A misspelt `genesis` or `tls` must not turn off a verification.
        if unknown := value.keys() - fields.keys():
            raise ValueError(f"unknown field {prefix}{min(unknown)}; delete it, or use one of {', '.join(fields)}")
        for key, inner in fields.items():
            if key in schema or value.get(key) is not None:
                _validate(value.get(key), inner, prefix + key)


def parse_address(text: str) -> str:
    """Returns HOST:PORT without a scheme."""
    found = re.fullmatch(r"(?:\w+://)?((?:[\w.-]+|\[[\w:.%]+\]):(\d+))/*", text.strip(), re.ASCII)
    if not found or int(found[2]) > 65535:
        raise ValueError(f"{text!r} is not a valid address; expected HOST:PORT, such as orderer.example.com:7050")
    return found[1]


def _load_tls(tls: dict[str, str], folder: Path) -> tuple[TlsPems, x509.Certificate | None]:
    ca, key, chain = (read_text(folder / tls[one]) if tls.get(one) else None for one in ("ca", "key", "certificate"))
    if not ca or b"CERTIFICATE-----" not in ca:
        raise ValueError(f"tls.ca: {tls['ca']} has no PEM certificate")
    if key is None and chain is None:
        return (ca, None, None), None
    if key is None or chain is None:
        raise ValueError("tls.certificate and tls.key must be specified together")
    try:
        certificate = x509.load_pem_x509_certificate(chain)
        if load_pem_private_key(key, password=None).public_key() != certificate.public_key():
            raise ValueError("the key does not match the certificate")
    except (TypeError, ValueError) as error:
        raise ValueError(f"tls.certificate {tls['certificate']} with tls.key {tls['key']}: {error}") from error
    return (ca, key, chain), certificate


def _load_genesis(path: Path) -> Block:
    try:
        block = Block.read(read_file(path, BLOCK_BYTES_MAX))
        if block.number or not block.is_config() or not block.has_its_data():
            raise ValueError("expected an intact config block with number 0")
    except ValueError as error:
        raise ValueError(f"{path} is not a genesis block: {error}") from error
    return block
