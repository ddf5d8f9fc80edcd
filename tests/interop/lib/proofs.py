"""proofs.py : checks that both packages reach the SDK's verdicts on proofs, and Fabric's on updates and signers."""

import json
import subprocess
import unittest
import warnings
from collections.abc import Iterator, Mapping
from dataclasses import asdict, replace
from datetime import datetime, timezone
from itertools import product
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
from ordain_client.proof import MAGIC, PROOF, VerifiedConfig, signed_text, write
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
ABOUT_UPDATES = ("principal-", "rule-", "orphan-", "no-orderer-ou", "keys-", "time-postponed")
CRYPTO = VECTORS / "ecdsa/crypto"
NODES = [read_identity("OrdererMSP", one) for one in sorted(CRYPTO.glob("*/ord.vec.test/orderers/o[123].*/msp"))]
NODE = NODES[0]
ORDERER_ADMIN = read_identity("OrdererMSP", next(CRYPTO.glob("*/ord.vec.test/users/Admin*/msp")))
OPEN_POLICY = encode({1: 1, 2: encode({2: encode({2: b""})})})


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
        "ordered_no_later_than": facts.ordered_no_later_than and round(facts.ordered_no_later_than.timestamp() * 1000),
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


def entry(kind: int, name: bytes, element: bytes) -> bytes:
    return encode({kind: encode({1: name, 2: element})})


def last_group(group: bytes, name: bytes) -> bytes:
    """A later entry of a map replaces the earlier one."""
    return [one.bytes(2) for one in map(Message, Message(group).all(GROUPS)) if one.bytes(1) == name][-1]


def claiming(org: int) -> Identity:
    """A signer that the packages cannot validate."""
    return Identity(encode({1: f"Org{org}MSP", 2: "credential"}), NODE.key)


class History:
    """Proofs about Org1MSP, after the updates that one Raft node or a BFT quorum appends to a genesis block."""

    def __init__(self, is_bft: bool = False) -> None:
        case = next(case for case in CASES if case["name"] == "fabric-bft-block") if is_bft else CASES[0]
        proof, self.genesis = stored(case)
        self._configs = Message(proof.removeprefix(MAGIC)).all(1)[:1]
        self._root = Message(self._configs[0]).message(5).message(1).message(2).message(1).bytes(2)
        self.author = user(1, "User1")
        self._nodes = {encode({1: NODE.creator}): NODE}
        if is_bft:
            self._nodes = {encode({1: number}): node for number, node in enumerate(NODES, 1)}

    def application(self) -> bytes:
        return last_group(self._root, b"Application")

    def group(self, org: int) -> tuple[bytes, bytes]:
        """The name and group of an organisation."""
        (name,) = (name for name in children(Message(self.application()), GROUPS) if str(org).encode() in name)
        return name, last_group(self.application(), name)

    def element(self, org: int, kind: int, name: bytes) -> Message:
        return child(Message(self.group(org)[1]), kind, name)

    def update(self, by: Identity, org: int, kind: int, name: bytes, content: bytes) -> tuple[bytes, bytes]:
        """Replaces a value or policy, and returns the proof that ends at that config."""
        org_name, group = self.group(org)
        new = entry(kind, name, encode({1: self.element(org, kind, name).number(1) + 1, 2: content, 3: "Admins"}))
        return self._append([by], self.application() + entry(GROUPS, org_name, group + new))

    def set_organisations(self, by: list[Identity], *groups: tuple[bytes, bytes]) -> tuple[bytes, bytes]:
        old = Message(self.application())
        kept = [encode({kind: one}) for kind in (VALUES, POLICIES) for one in old.all(kind)]
        parts = [encode({1: old.number(1) + 1, 5: "Admins"}), *kept, *(entry(GROUPS, *group) for group in groups)]
        return self._append(by, b"".join(parts))

    def orderer(self) -> bytes:
        return last_group(self._root, b"Orderer")

    def extend_orderer(self, by: list[Identity], entries: bytes) -> tuple[bytes, bytes]:
        version = encode({1: Message(self.orderer()).number(1) + 1})
        return self._append(by, self.orderer() + version + entries, b"Orderer")

    def _append(self, by: list[Identity], group: bytes, name: bytes = b"Application") -> tuple[bytes, bytes]:
        return self.write(by, entry(GROUPS, name, group))

    def write(self, by: list[Identity], written: bytes) -> tuple[bytes, bytes]:
        """Adds or replaces entries of the channel group."""
        self._root += written
        update = encode({1: "bft-four", 3: written})
        signed = encode({1: update}) + signatures({encode({1: one.creator}): one for one in by}, update)
        config = {1: encode({1: len(self._configs), 2: self._root}), 2: encode({1: encode({2: signed})})}
        envelope = Signer("bft-four", NODE, b"").envelope(HeaderType.CONFIG, encode(config), b"")
        record = encode({3: len(self._configs), 4: bytes(32), 5: envelope})
        last = VerifiedConfig(Message(record))
        self._configs.append(record + signatures(self._nodes, last.block.header_bytes()))
        transaction = Signer("bft-four", self.author, b"").envelope(HeaderType.MESSAGE, b"x", b"nonce")
        file = b"".join(encode({1: one}) for one in self._configs) + encode({2: len(self._configs), 4: transaction})
        for node in self._nodes.values():
            statement = signed_text(last.statement(Message(file), self.genesis), node.creator)
            file += encode({5: encode({1: node.creator, 2: node.sign(statement)})})
        return write(Message(file)), self.genesis


def signatures(signers: Mapping[bytes, Identity], content: bytes) -> bytes:
    """Each signer signs its header and the content."""
    return b"".join(encode({2: encode({1: header, 2: one.sign(header + content)})}) for header, one in signers.items())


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
            altered.append(magic.translate(bytes.maketrans(b"123", b"211")) + body)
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
        admin = user(2, "Admin")
        for signing, is_verified in [(Sha3Identity(admin.creator, admin.key), True), (admin, False)]:
            history = History()
            moved = (b"New", history.group(1)[1])
            msp = history.element(2, VALUES, b"MSP").message(2).bytes(2) + encode({8: encode({1: "SHA3"})})
            self.check_histories([
                ("selects SHA3", history.update(admin, 2, VALUES, b"MSP", encode({2: msp})), True),
                ("signs", history.set_organisations([user(1, "Admin"), signing], moved), is_verified),
            ])  # fmt: skip

    def test_idemix_signature_affects_only_its_organisation(self) -> None:
        history, anonymous, idemix = History(), claiming(2), encode({1: 1, 2: encode({1: "Org2MSP"})})
        foreign_msp = history.element(1, VALUES, b"MSP").bytes(2)
        self.check_histories([
            ("selects Idemix", history.update(user(2, "Admin"), 2, VALUES, b"MSP", idemix), True),
            ("signs with Idemix", history.update(anonymous, 2, POLICIES, b"Admins", OPEN_POLICY), True),
            ("returns to X.509", history.update(anonymous, 2, VALUES, b"MSP", foreign_msp), True),
            ("other member", history.update(user(1, "Admin"), 1, POLICIES, b"Readers", OPEN_POLICY), True),
            ("changes another", history.update(anonymous, 1, POLICIES, b"Admins", OPEN_POLICY), False),
        ])  # fmt: skip

    def test_rejected_signer_ends_only_the_proofs_of_its_organisation(self) -> None:
        for is_bft, org in product((False, True), (1, 2)):
            signers = {
                "unreadable certificate": claiming(org),
                "invalid certificate": Identity(NODE.creator + encode({1: f"Org{org}MSP"}), NODE.key),
                "other role": user(org, "User1"),
                "invalid signature": Identity(user(org, "Admin").creator, NODE.key),
            }
            change = (org, POLICIES, b"Admins", OPEN_POLICY)
            self.check_histories(
                [(name, History(is_bft).update(by, *change), org == 2) for name, by in signers.items()]
            )

    def test_rejected_signer_completes_a_majority_with_a_verified_administrator(self) -> None:
        for is_bft in (False, True):
            history, admin = History(is_bft), user(1, "Admin")
            self.check_histories([
                ("no majority", History(is_bft).set_organisations([admin], history.group(1)), False),
                ("only claims", History(is_bft).set_organisations([claiming(1), claiming(2)], history.group(1)), False),
                ("majority", history.set_organisations([admin, claiming(2)], history.group(1)), True),
                ("later update", history.update(admin, 1, POLICIES, b"Readers", OPEN_POLICY), True),
            ])  # fmt: skip

    def test_statement_of_a_rejected_signer_is_ignored_on_raft(self) -> None:
        (proof, genesis), other = stored(CASES[0]), user(2, "User1")
        file = Message(proof.removeprefix(MAGIC))
        text = signed_text(VerifiedConfig(file.message(1)).statement(file, genesis), other.creator).decode()
        for signed, count, expected in [(text, 1, CASES[0]["proven"]), (text, 64, None), ("another text", 1, None)]:
            surplus = encode({5: encode({1: other.creator, 2: other.sign(signed.encode())})})
            self.check(proven, [(signed, (proof + count * surplus, genesis), expected)])

    def test_no_group_can_take_the_msp_id_of_another(self) -> None:
        for own, victim in [(1, 2), (2, 1)]:
            for before, how in product(("unchanged", "unverified", "removed"), ("renamed", "added")):
                history, admin, name = History(), user(own, "Admin"), encode({1: f"Org{victim}MSP"})
                history.author = Identity(admin.creator + name, admin.key)
                msp = encode({2: history.element(own, VALUES, b"MSP").message(2).bytes(2) + name})
                if before == "unverified":
                    history.update(claiming(victim), victim, VALUES, b"MSP", msp)
                if before == "removed":
                    history.set_organisations([admin, claiming(victim)], history.group(own))
                if how == "renamed":
                    proof = history.update(admin, own, VALUES, b"MSP", msp)
                else:
                    group = entry(GROUPS, b"New", entry(VALUES, b"MSP", encode({2: msp})))
                    history.extend_orderer([ORDERER_ADMIN], group)
                    proof = history.update(admin, own, POLICIES, b"Readers", OPEN_POLICY)
                self.assertRaisesRegex(InvalidProofError, "no X.509 member", verify_proof, *proof)
                self.check(proven, [(f"{before}, {how}", proof, None)])

    def test_migration_to_bft_needs_verified_signers(self) -> None:
        consenter = encode({1: 1, 4: "OrdererMSP", 5: Message(NODE.creator).bytes(2)})
        migration = b"".join(
            entry(VALUES, name, encode({1: 1, 2: encode({1: content})}))
            for name, content in [(b"ConsensusType", b"BFT"), (b"Orderers", consenter)]
        )
        self.check_histories([
            ("verified", History().extend_orderer([ORDERER_ADMIN], migration), True),
            ("unverified", History().extend_orderer([user(1, "Admin"), NODE], migration), False),
            ("no migration", History().extend_orderer([user(1, "Admin"), NODE], b""), True),
        ])  # fmt: skip

    def test_unverified_consenters_after_three_are_not_bft(self) -> None:
        for signers, is_bft in [([ORDERER_ADMIN], True), ([user(1, "Admin"), NODE], False)]:
            history = History(is_bft=True)
            listed = child(Message(history.orderer()), VALUES, b"Orderers").message(2).all(1)
            for version, (count, by) in enumerate([(3, [ORDERER_ADMIN]), (4, signers)], 1):
                consenters = b"".join(encode({1: one}) for one in listed[:count])
                value = encode({1: version, 2: consenters, 3: "Admins"})
                proof, genesis = history.extend_orderer(by, entry(VALUES, b"Orderers", value))
            facts = verify_proof(proof, genesis)
            self.assertEqual(facts.is_bft, is_bft)
            expected = proven(proof, genesis) if is_bft else None
            self.check(proven, [("BFT", (proof, genesis, bytes.fromhex(facts.config_hash), b""), expected)])

    def test_change_of_capabilities_needs_verified_signers(self) -> None:
        emptied = entry(VALUES, b"Capabilities", encode({1: 1, 3: "Admins"}))
        self.check_histories([
            ("verified", History().write([ORDERER_ADMIN, user(1, "Admin"), user(2, "Admin")], emptied), True),
            ("unverified", History().write([ORDERER_ADMIN, claiming(1), claiming(2)], emptied), False),
        ])  # fmt: skip

    def test_mismatch_below_nested_groups_is_rejected(self) -> None:
        """Two comparisons of each group would never finish."""
        history = History()
        for content, is_valid in [(b"first", True), (b"changed without a new version", False)]:
            nested = entry(VALUES, b"Value", encode({2: content}))
            for _ in range(40):
                nested = entry(GROUPS, b"Inner", nested)
            name, group = history.group(2)
            group += encode({1: Message(group).number(1) + 1}) + nested
            written = entry(GROUPS, b"Application", history.application() + entry(GROUPS, name, group))
            self.check_histories([(content.decode(), history.write([user(2, "Admin")], written), is_valid)])

    def test_bft_quorum_cannot_replace_an_organisation(self) -> None:
        for first, is_verified in [(user(1, "Admin"), True), (claiming(1), False)]:
            history, majority = History(is_bft=True), [first, user(2, "Admin")]
            replacement, other = (b"New", history.group(1)[1]), history.group(2)
            history.set_organisations(majority, other)
            self.check_histories([
                ("in one update", History(is_bft=True).set_organisations(majority, other, replacement), is_verified),
                ("after its removal", history.set_organisations([user(2, "Admin")], other, replacement), is_verified),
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
