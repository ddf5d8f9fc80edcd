"""An S3 server on loopback: SeaweedFS with one bucket."""

import os
import socket
import subprocess
from pathlib import Path

from network import write_json
from servers import HOST, TIMEOUT_SECONDS, Servers, wait_for

BUCKET, KEY, SECRET = "blocks", "bench", "bench-secret"


class ObjectStore:
    def __init__(self, servers: Servers, weed: Path) -> None:
        identity = {"name": KEY, "credentials": [{"accessKey": KEY, "secretKey": SECRET}]}
        write_json(servers.folder / "s3.json", {"identities": [identity | {"actions": ["Read", "Write", "List"]}]})
        ports = {part: (servers.free_port(), servers.free_port()) for part in ("master", "volume", "filer", "s3")}
        flags = ["-dir=.", f"-ip={HOST}", f"-ip.bind={HOST}", "-master.telemetry=false", "-volume.max=20"]
        flags += ["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"]
        flags += ["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]
        for part, (port, grpc_port) in ports.items():
            flags += [f"-{part}.port={port}", f"-{part}.port.grpc={grpc_port}"]
        servers.start(weed, "server", *flags)
        self.port = ports["s3"][0]
        wait_for("SeaweedFS to start", lambda: socket.create_connection((HOST, self.port))).close()
        subprocess.run(
            [weed, "shell", "-master={}:{}.{}".format(HOST, *ports["master"])],
            input=f"s3.bucket.create -name {BUCKET}\n".encode(),
            cwd=servers.folder,
            capture_output=True,
            timeout=TIMEOUT_SECONDS,
            check=True,
        )

    def new_archive(self) -> dict[str, str]:
        """Return a node's variables for an empty archive. Explicit keys prevent credential lookups elsewhere."""
        return {
            "ORDERER_FILELEDGER_ARCHIVE": f"s3://{BUCKET}/{os.urandom(8).hex()}",
            "AWS_ACCESS_KEY_ID": KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_ENDPOINT": f"http://{HOST}:{self.port}",
            "AWS_ALLOW_HTTP": "true",
        }
