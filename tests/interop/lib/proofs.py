"""proofs.py : checks that both packages reach the SDK's verdicts on proofs, and Fabric's on updates and signers."""

import json
import subprocess
import unittest
import warnings
from collections.abc import Iterator, Mapping
from dataclasses import asdict, replace
from datetime import datetime, timezone
from hashlib import sha256
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import (
    decode_dss_signature,
    encode_dss_signature,
)
from ordain_client import InvalidProofError, verify_proof
from ordain_client.certificate import subject
from ordain_client.config import ChannelConfig
from ordain_client.messages import Block, HeaderType, Message, encode
from ordain_client.msp import GROUPS, POLICIES, VALUES, Organisations, child, children
from ordain_client.policy import Update
from ordain_client.proof import MAGIC, PROOF, VerifiedConfig, write
from ordain_client.signer import CURVE_ORDERS, Identity, Signer, read_identity
from ordain_client.transaction import transactions

VECTORS = Path(__file__).parent / "../../vectors"
CASES = json.loads((VECTORS / "proofs/cases.json").read_text())
UNAUTHORISED = {
    "batchsize-wrong-org": "batchsize",
    "batchsize-orderer-node": "batchsize",
    "batchsize-no-sigs": "batchsize",
    "batchsize-bad-config-sig": "batchsize",
    "stale-read-set": "batchsize",
    "channel-mismatch": "batchsize",
    "add-org-one-sig": "add-org",
    "add-org-two-sigs-same-org": "add-org",
    "batchsize": "add-org",
}
"""Updates, each with an accepted update whose result it must not produce."""
WITHOUT_SIGNER = {
    "bad-signature",
    "other-signer",
    "no-signature",
    "unknown-msp",
    "wrong-ca",
    "creator-empty",
    "creator-garbage",
    "creator-der-not-pem",
    "wrong-channel",
    "no-ou",
    "two-node-ous",
    "ca-cert-as-identity",
    "rsa-key",
    "eku-clientauth",
    "revoked",
}
"""Envelopes that Fabric rejects because of their creator or signature."""
ABOUT_UPDATES = ("principal-", "rule-", "orphan-", "no-orderer-ou")
CRYPTO = VECTORS / "ecdsa/crypto"
NODE = read_identity("OrdererMSP", CRYPTO / "ordererOrganizations/ord.vec.test/orderers/o1.ord.vec.test/msp")


def user(org: int, name: str) -> Identity:
    return read_identity(
        f"Org{org}MSP", CRYPTO / f"peerOrganizations/org{org}.vec.test/users/{name}@org{org}.vec.test/msp"
    )


def proven(proof: bytes, genesis: bytes, config_hash: bytes | None = None, require_bft: bytes | None = None) -> object:
    try:
        with warnings.catch_warnings(record=True) as warned:
            warnings.simplefilter("always")
            facts = verify_proof(proof, genesis, config_hash=config_hash, require_bft=require_bft is not None)
    except InvalidProofError:
        return None
    assert len(warned) == facts.lacks_orderer_role
    return asdict(facts) | {
        "data": facts.data.hex(),
        "signer": facts.signer.msp_id,
        "orderers": [orderer.msp_id for orderer in facts.orderers],
        "time": facts.time and int(facts.time.timestamp()),
    }


def produces(update: bytes, old: bytes, new: bytes) -> object:
    payload, root = Message(update).message(1), Message(old).message(2)
    channel = payload.message(1).message(1).text(4)
    return Update(payload.message(2), root, Organisations(root)).produces(channel, Message(new).message(2))


def signer(envelope: bytes, genesis: bytes) -> object:
    block = Block.read(genesis)
    found = next(
        transactions(block.channel(), replace(block, entries=[envelope]), ChannelConfig(block).organisations), None
    )
    return [found.msp_id, found.signer.split(",")[0]] if found and found.msp_id else None


class Sha3Identity(Identity):
    def sign(self, message: bytes) -> bytes:
        assert isinstance(self.key, ec.EllipticCurvePrivateKey)
        r, s = decode_dss_signature(self.key.sign(message, ec.ECDSA(hashes.SHA3_256())))
        return encode_dss_signature(r, min(s, CURVE_ORDERS["secp256r1"] - s))


class History:
    """A Raft proof about Org1MSP, to which one node appends the updates of application organisations."""

    def __init__(self) -> None:
        proof, self.genesis = stored(CASES[0])
        self._file = Message(proof.removeprefix(MAGIC))
        self._configs = self._file.all(1)
        self._root = Message(self._configs[0]).message(5).message(1).message(2).message(1).bytes(2)

    def _group(self, org: int) -> tuple[bytes, bytes, bytes]:
        """The application group, and the name and group of an organisation."""

        def last(group: bytes, name: bytes) -> bytes:
            return [one.bytes(2) for one in map(Message, Message(group).all(GROUPS)) if one.bytes(1) == name][-1]

        application = last(self._root, b"Application")
        (name,) = (name for name in children(Message(application), GROUPS) if str(org).encode() in name)
        return application, name, last(application, name)

    def element(self, org: int, kind: int, name: bytes) -> Message:
        return child(Message(self._group(org)[2]), kind, name)

    def update(self, by: Identity, org: int, kind: int, name: bytes, content: bytes) -> tuple[bytes, bytes]:
        """Replaces a value or policy, and returns the proof that ends at that config."""

        def entry(kind: int, name: bytes, element: bytes) -> bytes:
            return encode({kind: encode({1: name, 2: element})})

        application, org_name, group = self._group(org)
        new = entry(kind, name, encode({1: self.element(org, kind, name).number(1) + 1, 2: content, 3: "Admins"}))
        # A later entry of a map replaces the earlier one.
        self._root += entry(GROUPS, b"Application", application + entry(GROUPS, org_name, group + new))
        update = encode({1: "bft-four", 3: entry(GROUPS, b"Application", entry(GROUPS, org_name, new))})
        header = encode({1: by.creator})
        signed = encode({1: update, 2: encode({1: header, 2: by.sign(header + update)})})
        config = {1: encode({1: len(self._configs), 2: self._root}), 2: encode({1: encode({2: signed})})}
        envelope = Signer("bft-four", NODE, b"").envelope(HeaderType.CONFIG, encode(config), b"")
        record = encode({3: len(self._configs) + 1, 4: bytes(32), 5: envelope})
        last, header = VerifiedConfig(Message(record)), encode({1: NODE.creator})
        self._configs.append(
            record + encode({2: encode({1: header, 2: NODE.sign(header + last.block.header_bytes())})})
        )
        statement = f"{last.statement(self._file, self.genesis)}signer {sha256(NODE.creator).hexdigest()}\n"
        rest: dict[int, int | bytes] = {
            2: 1,
            4: self._file.bytes(4),
            5: encode({1: NODE.creator, 2: NODE.sign(statement.encode())}),
        }
        return write(Message(b"".join(encode({1: one}) for one in self._configs) + encode(rest))), self.genesis


def stored(case: Mapping[str, str]) -> tuple[bytes, bytes]:
    return (VECTORS / f"proofs/{case['name']}.proof").read_bytes(), bytes.fromhex(case["genesis"])


def alterations(message: Message, schema: Mapping[int, object]) -> Iterator[bytes]:
    """Yields copies of a message, each with one field added, removed, repeated or changed."""
    fields: list[tuple[int, bytes | int]] = []
    for field in schema:
        fields += [(field, content) for content in message.all(field)] or [(field, message.number(field))]
    parts = [encode({field: value}) if value else b"" for field, value in fields]
    yield b"".join(parts) + encode({15: 1})
    for at, (field, value) in enumerate(fields):
        kind = schema[field]
        if isinstance(value, int):
            values: list[Any] = [value + 1, b"", encode({1: b"added"})]
        elif isinstance(kind, dict):
            values = list(alterations(Message(value), kind))
        else:
            values = [value[:-1] + bytes([value[-1] ^ 1]), value + encode({15: 1})]
        for part in [encode({field: new}) for new in values] + ([b"", parts[at] * 2] if value else []):
            yield b"".join([*parts[:at], part, *parts[at + 1 :]])


class Verdicts(unittest.TestCase):
    def check(self, function: Any, calls: list[tuple[str, tuple[bytes, ...], object]]) -> None:
        """Runs a function of this file, and the function of that name in proofs.js."""
        self.assertTrue(calls)
        request = json.dumps([[argument.hex() for argument in arguments] for _, arguments, _ in calls])
        command = ["node", "--no-warnings", str(Path(__file__).with_suffix(".js")), function.__name__]
        results = json.loads(subprocess.check_output(command, input=request.encode()))
        for (name, arguments, expected), result in zip(calls, results, strict=True):
            self.assertEqual(function(*arguments), expected, f"Python: {name}")
            self.assertEqual(result, expected, f"Node.js: {name}")

    def test_vectors_get_the_verdicts_of_the_sdk(self) -> None:
        self.check(proven, [(case["name"], stored(case), case["proven"]) for case in CASES])

    def test_genesis_block_can_replace_its_hash(self) -> None:
        case = next(case for case in CASES if case["name"] == "fabric-bft-block")
        for channel, expected in [("bft-four", case["proven"]), ("raft-three", None)]:
            genesis = (VECTORS / f"ecdsa/chain/{channel}/o1-000.block").read_bytes()
            self.check(proven, [(channel, (stored(case)[0], genesis), expected)])

    def test_every_altered_field_is_rejected(self) -> None:
        # The vectors about updates have the same fields as the first one.
        for case in filter(lambda case: case["proven"] and not case["name"].startswith(ABOUT_UPDATES), CASES):
            proof, genesis = stored(case)
            magic, body = proof[: len(MAGIC)], proof[len(MAGIC) :]
            altered = [magic + one for one in alterations(Message(body), PROOF)]
            altered.append(magic.translate(bytes.maketrans(b"12", b"21")) + body)
            self.check(proven, [(f"{case['name']} {at}", (one, genesis), None) for at, one in enumerate(altered)])

    def test_requirements_reject_raft_and_other_configs(self) -> None:
        for case in CASES[0], next(case for case in CASES if case["name"] == "migrated"):
            facts = case["proven"]
            last = bytes.fromhex(facts["config_hash"])
            calls: list[tuple[str, tuple[bytes, ...], object]] = [
                ("same config", (*stored(case), last), facts),
                ("other config", (*stored(case), bytes(32)), None),
                ("BFT", (*stored(case), last, b""), facts if facts["is_bft"] else None),
                ("later start", (stored(case)[0], last), facts),
            ]
            self.check(proven, calls)

    def check_histories(self, calls: list[tuple[str, tuple[bytes, bytes], bool]]) -> None:
        verdicts = [(name, arguments, proven(*arguments)) for name, arguments, _ in calls]
        self.assertEqual([(name, bool(one)) for name, _, one in verdicts], [(name, one) for name, _, one in calls])
        self.check(proven, [*verdicts])

    def test_organisation_can_sign_with_sha3(self) -> None:
        history, admin = History(), user(2, "Admin")
        msp = history.element(2, VALUES, b"MSP").message(2).bytes(2) + encode({8: encode({1: "SHA3"})})
        change = (2, VALUES, b"MSP", encode({2: msp}))
        self.check_histories([
            ("selects SHA3", history.update(admin, *change), True),
            ("signs with SHA3", history.update(Sha3Identity(admin.creator, admin.key), *change), True),
            ("signs with SHA2", history.update(admin, *change), False),
        ])  # fmt: skip

    def test_idemix_signature_affects_only_its_organisation(self) -> None:
        history, anonymous = History(), Identity(encode({1: "Org2MSP", 2: "credential"}), NODE.key)
        idemix, open_policy = (
            encode({1: 1, 2: encode({1: "Org2MSP"})}),
            encode({1: 1, 2: encode({2: encode({2: b""})})}),
        )
        foreign_msp = history.element(1, VALUES, b"MSP").bytes(2)
        self.check_histories([
            ("before Idemix", History().update(anonymous, 2, POLICIES, b"Admins", open_policy), False),
            ("selects Idemix", history.update(user(2, "Admin"), 2, VALUES, b"MSP", idemix), True),
            ("signs with Idemix", history.update(anonymous, 2, POLICIES, b"Admins", open_policy), True),
            ("returns to X.509", history.update(anonymous, 2, VALUES, b"MSP", foreign_msp), True),
            ("other member", history.update(user(1, "Admin"), 1, POLICIES, b"Readers", open_policy), True),
            ("changes another", history.update(anonymous, 1, POLICIES, b"Admins", open_policy), False),
        ])  # fmt: skip

    def test_signers_get_the_verdicts_of_fabric(self) -> None:
        for folder in [VECTORS / "ecdsa", VECTORS / "ed25519"]:
            calls: list[tuple[str, tuple[bytes, ...], object]] = []
            for case in json.loads((folder / "envelopes/cases.json").read_text()):
                if case["expect"]["accept"] or case["id"] in WITHOUT_SIGNER:
                    envelope, genesis = ((folder / case[key]).read_bytes() for key in ("file", "channel_config_from"))
                    calls.append((case["id"], (envelope, genesis), found := signer(envelope, genesis)))
                    self.assertEqual(found is not None, case["expect"]["accept"], case["id"])
            self.check(signer, calls)

    def test_first_pem_block_names_the_signer(self) -> None:
        own, admin = (Message(user(1, name).creator).bytes(2) for name in ("User1", "Admin"))
        genesis, named = (VECTORS / "ecdsa/blocks/raft-three.block").read_bytes(), ["Org1MSP", "CN=User1@org1.vec.test"]
        for name, pem, expected in [
            ("other label", own.replace(b"CERTIFICATE", b"NOTE") + admin, named),
            ("headers and CR", own.replace(b"-----\n", b"-----\nA: b\n", 1).replace(b"\n", b" \r\n") + admin, named),
            ("indented block", b" " + admin + own, named),
            ("other end label", admin.replace(b"END CERT", b"END A") + own, named),
            ("invalid base64", admin.replace(b"-----\n", b"-----\n*", 1) + own, named),
            ("empty block", b"-----BEGIN A-----\n-----END A-----\n" + own, None),
            ("other certificate first", admin + own, None),
        ]:
            identity = Identity(encode({1: "Org1MSP", 2: pem}), user(1, "User1").key)
            envelope = Signer("raft-three", identity, b"").envelope(HeaderType.MESSAGE, b"x", b"nonce")
            self.check(signer, [(name, (envelope, genesis), expected)])

    def test_units_in_one_name_component_are_spelled_alike(self) -> None:
        text, key = r"CN=a \+ b,OU=org1+OU=client", ec.generate_private_key(ec.SECP256R1())
        name, now = x509.Name.from_rfc4514_string(text), datetime.now(timezone.utc)
        certificate = x509.CertificateBuilder(name, name, key.public_key(), 1, now, now).sign(key, hashes.SHA256())
        self.check(subject, [(text, (certificate.public_bytes(serialization.Encoding.PEM),), text)])

    def test_mirrored_ecdsa_signature_is_rejected(self) -> None:
        proof, genesis = stored(CASES[0])
        statement = Message(proof.removeprefix(MAGIC)).bytes(5)
        r, s = decode_dss_signature(Message(statement).bytes(2))
        for value, expected in [(s, CASES[0]["proven"]), (CURVE_ORDERS["secp256r1"] - s, None)]:
            new = encode({1: Message(statement).bytes(1), 2: encode_dss_signature(r, value)})
            self.check(proven, [("s", (proof.replace(encode({5: statement}), encode({5: new})), genesis), expected)])

    def test_updates_get_the_verdicts_of_fabric(self) -> None:
        for folder in [VECTORS / "ecdsa", VECTORS / "ed25519"]:
            cases = {case["id"]: case for case in json.loads((folder / "updates/cases.json").read_text())}
            accepted = [(name, name) for name, case in cases.items() if case.get("resulting_config")]
            calls: list[tuple[str, tuple[bytes, ...], object]] = []
            for name, result in [*accepted, *UNAUTHORISED.items()]:
                files = cases[name]["file"], cases[name]["channel_config_from"], cases[result]["resulting_config"]
                update, old, new = ((folder / file).read_bytes() for file in files)
                if files[1].endswith(".block"):
                    old = Message(Block.read(old).entries[0]).message(1).message(2).bytes(1)
                calls.append((name, (update, old, new), name == result))
            self.check(produces, calls)


if __name__ == "__main__":
    unittest.main()
