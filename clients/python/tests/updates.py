"""Builds config updates, and the config blocks that result from them."""

from collections.abc import Callable, Sequence
from pathlib import Path

from ordain_client.messages import Block, HeaderType, Message, encode
from ordain_client.msp import GROUPS, POLICIES, VALUES
from ordain_client.signer import read_identity

from .fixtures import ORDERERS

Change = Callable[[bytes], bytes]
"""Maps an encoded config element to its new encoding."""
Author = tuple[str, Path]
"""The MSP ID that a signer claims, and the folder with its key."""

CONFIG_UPDATE = 2
ORDERER_ADMIN = ("OrdererMSP", ORDERERS / "users/Admin@ord.vec.test/msp")


def admin(organisation: int, claimed: str = "") -> Author:
    domain = f"org{organisation}.vec.test"
    folder = ORDERERS.parents[1] / f"peerOrganizations/{domain}/users/Admin@{domain}/msp"
    return claimed or f"Org{organisation}MSP", folder


def at(path: str, change: Change, kind: int = VALUES) -> Change:
    """Changes the element of this kind at a path below a group."""
    name, _, rest = path.partition("/")
    field, inner = (GROUPS, at(rest, change, kind)) if rest else (kind, change)

    def apply(content: bytes) -> bytes:
        group = Message(content)
        entries = [(one, Message(entry)) for one in (GROUPS, VALUES, POLICIES) for entry in group.all(one)]
        parts = [encode({1: group.number(1), 5: group.bytes(5)})]
        for one, entry in entries:
            element = inner(entry.bytes(2)) if (one, entry.text(1)) == (field, name) else entry.bytes(2)
            parts.append(encode({one: encode({1: entry.bytes(1), 2: element})}))
        return b"".join(parts)

    return apply


def rewritten(change: Change = bytes) -> Change:
    """Changes the content of a value or policy, and increments its version."""

    def apply(content: bytes) -> bytes:
        element = Message(content)
        return encode({1: element.number(1) + 1, 2: change(element.bytes(2)), 3: element.bytes(3)})

    return apply


BATCH_SIZE = at("Orderer/BatchSize", rewritten())
CLOSE = at("Orderer/BlockValidation", rewritten(lambda _: signed_by("Org1MSP", 0)), POLICIES)
"""No orderer satisfies the new policy."""
NODES_ONLY = at("Orderer/OrdererOrg/Writers", rewritten(lambda _: signed_by("OrdererMSP", 4)), POLICIES)


def signed_by(msp_id: str, role: int) -> bytes:
    return encode({1: 1, 2: encode({2: encode({1: 0}), 3: encode({2: encode({1: msp_id, 2: role})})})})


def config_entry(channel: str, config: bytes, update: bytes) -> bytes:
    """The entry with a `common.Config`, and the envelope of its update."""
    return _envelope(HeaderType.CONFIG, channel, encode({1: config, 2: update}))


def _envelope(kind: int, channel: str, data: bytes) -> bytes:
    return encode({1: encode({1: encode({1: encode({1: kind, 4: channel})}), 2: data}), 2: b"signature"})


def updated(previous: Block, change: Change, authors: Sequence[Author] = (ORDERER_ADMIN,)) -> list[bytes]:
    """The entries of the config block that follows `previous`."""
    channel, config = previous.channel(), Message(previous.entries[0]).message(1).message(2).message(1)
    root = change(config.bytes(2))
    update = encode({1: channel, 2: config.bytes(2), 3: root})
    envelope = encode({1: update})
    for identity in (read_identity(*author) for author in authors):
        header = encode({1: identity.creator})
        envelope += encode({2: encode({1: header, 2: identity.sign(header + update)})})
    new_config = encode({1: config.number(1) + 1, 2: root})
    return [config_entry(channel, new_config, _envelope(CONFIG_UPDATE, channel, envelope))]
