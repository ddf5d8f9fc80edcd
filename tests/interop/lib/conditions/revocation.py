"""revocation.py CONSENSUS : one organisation's revocation lists must not stop the others' streams and proofs."""

import os
import signal
import sys
from contextlib import ExitStack
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import cast

from consortium import Consortium
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from network import Process
from ordain_client import Client, verify_proof
from ordain_client.certificate import SEQUENCE, _encode
from ordain_client.messages import HeaderType, Status, channel_group, encode
from ordain_client.msp import GROUPS, VALUES, child
from ordain_client.signer import read_identity

CONFIG_UPDATE = cast(HeaderType, 2)
ECDSA_WITH_SHA384 = bytes.fromhex("300a06082a8648ce3d040303")
NODE = """
const fs = require('node:fs'), { Client, verifyProof } = require('ordain-client');
(async () => {
  const client = new Client('connection.json');
  let last;
  for await (last of client.follow(0, { until: 'end' }));
  fs.writeFileSync('node.proof', (await client.proof(last)).bytes);
  verifyProof(fs.readFileSync('ordain.proof'), fs.readFileSync('genesis.block'));
  client.close();
})();
"""


def revocation_list(folder: Path, digest: hashes.HashAlgorithm) -> bytes:
    """Lists the node and the administrator, and declares SHA-384. With another digest, it has no effect."""
    (key_file,), now = folder.glob("crypto/*/*/ca/*_sk"), datetime.now(timezone.utc)
    key = serialization.load_pem_private_key(key_file.read_bytes(), None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    files = [*folder.glob("orderer1/msp/signcerts/*"), *folder.glob("crypto/*/*/users/Admin*/msp/signcerts/*")]
    node, admin = (x509.load_pem_x509_certificate(file.read_bytes()) for file in files)
    issuer = node.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
    revoked = [x509.RevokedCertificateBuilder(one.serial_number, now).build() for one in (node, admin)]
    builder = x509.CertificateRevocationListBuilder(node.issuer, now, now + timedelta(days=1), [issuer], revoked)
    signed = builder.sign(key, hashes.SHA384()).tbs_certlist_bytes
    return _encode(SEQUENCE, signed + ECDSA_WITH_SHA384 + _encode(3, b"\0" + key.sign(signed, ec.ECDSA(digest))))


def add_list(network: Consortium, digest: hashes.HashAlgorithm) -> None:
    """Builds the update without `ordain`, which would object to it."""

    def entry(kind: int, name: bytes, element: bytes) -> bytes:
        return encode({kind: encode({1: name, 2: element})})

    folder = network.folder.with_name("org1")
    admin = read_identity("Org1", next(folder.glob("crypto/*/*/users/Admin*/msp")))
    crl, read, written = revocation_list(folder, digest), b"", b""
    with Client(network.folder / "connection.json") as client:
        client.height()
        orderer, newest = client._chain.newest()
        root = channel_group(client._chain.block(newest.last_config))
        for part in (b"Application", b"Orderer"):
            old = child(child(child(root, GROUPS, part), GROUPS, b"Org1"), VALUES, b"MSP")
            msp = encode({2: old.message(2).bytes(2) + encode({5: crl})})
            new = entry(VALUES, b"MSP", encode({1: old.number(1) + 1, 2: msp, 3: "Admins"}))
            read += entry(GROUPS, part, entry(GROUPS, b"Org1", b""))
            written += entry(GROUPS, part, entry(GROUPS, b"Org1", new))
        update, header = encode({1: "mychannel", 2: read, 3: written}), encode({1: admin.creator})
        signed = encode({1: update, 2: encode({1: header, 2: admin.sign(header + update)})})
        answer = orderer.submit(client._chain.signer.envelope(CONFIG_UPDATE, signed, os.urandom(24)), False)
        assert answer.status == Status.SUCCESS, answer


def assert_unaffected(network: Consortium) -> None:
    """The packages read the channel, and exchange proofs with `ordain`."""
    with Client(network.folder / "connection.json") as client:
        receipt = client.submit_with_receipt("x")
        assert receipt.tx_id in [one.tx_id for one in client.follow(until=receipt.block + 1)]
        (network.folder / "python.proof").write_bytes(client.proof(receipt).bytes)
    network.succeed(f"proof {receipt.tx_id} -o ordain.proof")
    verify_proof((network.folder / "ordain.proof").read_bytes(), (network.folder / "genesis.block").read_bytes())
    node = Process(network, ["node", "-e", NODE])
    assert node.status() == 0, node
    for name in ("python", "node", "ordain"):
        network.succeed(f"verify {name}.proof --genesis genesis.block")
        (network.folder / f"{name}.proof").unlink()


def main(consensus: str) -> None:
    with ExitStack() as cleanup:
        network = Consortium(Path(os.environ["INTEROP_FOLDER"], f"{consensus}-revocation"), consensus, cleanup)
        # Without this node, every quorum needs the one of Org1.
        network.nodes[2].kill()
        network.until_ordering()
        for _ in range(2):
            add_list(network, hashes.SHA256())
        assert_unaffected(network)
        network.restart(2)
        network.until("status --once", 0, "all well")
        add_list(network, hashes.SHA384())
        assert_unaffected(network)


if __name__ == "__main__":
    # Stops the nodes when the runner's timeout ends this script.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    main(*sys.argv[1:])
