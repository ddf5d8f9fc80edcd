"""program.py RUNTIME CONNECTION-FILE : submits and follows in a runtime, and prints the result."""

import logging
import logging.handlers
import os
import subprocess
import sys
import threading
from importlib import import_module

RUNTIME, FILE = sys.argv[1:]
if RUNTIME == "gevent-after-import":
    import_module("ordain_client")
if RUNTIME.startswith("gevent"):
    import_module("gevent.monkey").patch_all()
if RUNTIME == "eventlet":
    import_module("eventlet").monkey_patch()
if RUNTIME == "opentelemetry":
    import_module("opentelemetry.instrumentation.grpc").GrpcInstrumentorClient().instrument()

from ordain_client import Client

client = Client(FILE, patience=40)


def submit_and_read(text: str) -> None:
    receipt = client.submit_with_receipt(text)
    assert receipt.tx_id in (one.tx_id for one in client.follow(receipt.block, until=receipt.block + 1))
    os.write(1, f"ordered {text}\n".encode())


class Audit(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        submit_and_read(record.getMessage())


submit_and_read("first")
if RUNTIME == "logging":
    # The exit handler of `logging`, which is older than the package's, flushes the record.
    logging.getLogger().addHandler(logging.handlers.MemoryHandler(100, target=Audit()))
    logging.getLogger("application").warning("last")
elif RUNTIME.endswith("fork"):
    if child := os.fork():
        sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
    submit_and_read("last")
else:
    threads = [threading.Thread(target=submit_and_read, args=(str(number),)) for number in range(4)]
    for thread in threads:
        thread.start()
    for _ in range(100):
        subprocess.run(["true"], check=True)  # gevent forks for this
    for thread in threads:
        thread.join()
    submit_and_read("last")
