"""administrator.py FILE... : verifies the chains that orderer/tests/administrator exports with clients/python."""

import json
import sys
from dataclasses import replace
from pathlib import Path

from ordain_client import verify_proof
from ordain_client.config import ChannelConfig
from ordain_client.messages import Block
from ordain_client.transaction import transactions
from ordain_client.trust import Trust


def check(file: Path) -> None:
    case = json.loads(file.read_text())
    blocks = [Block.read(bytes.fromhex(block)) for block in case["blocks"]]
    trust = Trust(range(4), blocks[0], lambda _, number: blocks[number])
    for block in blocks:
        trust.check(block, 0)
    for proof in case["proofs"]:
        proven = verify_proof(bytes.fromhex(proof["bytes"]), blocks[0].hash())
        found = (proven.block, proven.signer.msp_id, proven.config_block)
        assert found == (proof["block"], proof["signer"], proof["config"]), found
    config = ChannelConfig(blocks[case["proofs"][0]["config"]])
    entries = [bytes.fromhex(envelope["bytes"]) for envelope in case["envelopes"]]
    named = [
        one.msp_id for one in transactions(config.channel, replace(blocks[-1], entries=entries), config.organisations)
    ]
    assert named == [envelope["signer"] for envelope in case["envelopes"]], named


for name in sys.argv[1:]:
    try:
        check(Path(name))
    except BaseException:
        print(f"seed {Path(name).stem}:", file=sys.stderr)
        raise
