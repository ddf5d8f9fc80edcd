"""proofs.py : checks that both packages reach the SDK's verdicts on proofs, and Fabric's verdicts on config updates."""

import json
import subprocess
import unittest
from collections.abc import Iterator, Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric.utils import (
    decode_dss_signature,
    encode_dss_signature,
)
from ordain_client import InvalidProofError, verify_proof
from ordain_client.messages import Block, Message, encode
from ordain_client.policy import Update
from ordain_client.proof import MAGIC, PROOF
from ordain_client.signer import CURVE_ORDERS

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


def proven(proof: bytes, genesis: bytes) -> object:
    try:
        facts = verify_proof(proof, genesis)
    except InvalidProofError:
        return None
    orderers = [orderer.msp_id for orderer in facts.orderers]
    return asdict(facts) | {"data": facts.data.hex(), "signer": facts.signer.msp_id, "orderers": orderers}


def produces(update: bytes, old: bytes, new: bytes) -> object:
    payload = Message(update).message(1)
    channel = payload.message(1).message(1).text(4)
    return Update(payload.message(2), Message(old).message(2)).produces(channel, Message(new).message(2))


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
        command = ["node", str(Path(__file__).with_suffix(".js")), function.__name__]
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
        for case in filter(lambda case: case["proven"], CASES):
            proof, genesis = stored(case)
            altered = enumerate(alterations(Message(proof.removeprefix(MAGIC)), PROOF))
            self.check(proven, [(f"{case['name']} {at}", (MAGIC + body, genesis), None) for at, body in altered])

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
