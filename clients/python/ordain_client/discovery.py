"""Keeps a client's orderers, TLS CAs and certificates current while it is in use."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import suppress
from dataclasses import replace
from functools import partial

from .config import faulty_max
from .connection_file import ConnectionFile
from .endpoints import Endpoints, Selection
from .errors import ClientError
from .gather import spawn
from .messages import Block
from .orderer import CONNECT, Orderer, only_block, seek
from .signer import Signer

INTERVAL = 2.0
"""Seconds between checks, and the longest delay that the first check adds to a call."""


class Discovery:
    """Owns the connections. `newer_config` returns a verified config block after a number, if there is one."""

    def __init__(self, file: ConnectionFile, newer_config: Callable[[int], Block | None]) -> None:
        self.file = file
        # Removed orderers stay open, because calls to them may be in flight.
        self._known = {address: Orderer(address, file) for address in dict.fromkeys(file.addresses)}
        self.orderers = list(self._known.values())
        """Changes in place."""
        self._vouching: dict[str, bytes | None] = {}
        """The MSP ID of the organisation whose CAs have last verified each address, or None for the file's CAs."""
        self._probing: set[Orderer] = set()
        self._selection = Selection(list(self._known))
        self._config = Endpoints(file.genesis, file.addresses) if file.genesis else None
        self._newer_config = newer_config
        self._first: Future[None] | None = None
        self._first_until = self._due = -math.inf
        self._is_closed = False
        self._lock = threading.Lock()

    def close(self) -> None:
        """Closes all connections."""
        with self._lock:
            self._is_closed = True
            for orderer in [*self._known.values(), *self._probing]:
                orderer.close()

    def poll(self) -> None:
        """Starts a check in the background if one is due."""
        with self._lock:
            if time.monotonic() >= self._due and not self._is_closed:
                self._due = math.inf
                check = spawn(self._check)
                if not self._first:
                    self._first, self._first_until = check, time.monotonic() + INTERVAL
        if self._first and not self._first.done():
            wait([self._first], max(self._first_until - time.monotonic(), 0))

    def has_renewed(self, refused: Signer) -> bool:
        """Whether the files have newer certificates than `refused`, which are in use now."""
        self._reload()
        return self.file.signer is not refused

    def _check(self) -> None:
        try:
            self._reload()
            if self._config:
                before = self._selection.used
                self._learn(self._config)
                # The endpoints of the genesis block may include former members.
                if not self._selection.is_confirmed and self._selection.used != before:
                    self._learn(self._config)
                spawn(self._try_other_cas)
        finally:
            self._due = time.monotonic() + INTERVAL

    def _learn(self, config: Endpoints) -> None:
        self._selection.observe(config)
        with suppress(ClientError, ValueError):
            if block := self._newer_config(config.number):
                config = self._config = Endpoints(block, self.file.addresses)
                self._selection.observe(config)
            self._selection.is_confirmed = True
        self._selection.update(config, self._responding(self._selection.candidates(config), self.file))
        self._apply()

    def _try_other_cas(self) -> None:
        """An orderer may fail because it has a certificate from a new CA."""
        failing = [orderer.address for orderer in list(self.orderers) if orderer.is_suspect]
        if self._responding([one for one in failing if len(self._alternatives(one, self.file)) > 1], self.file):
            self._apply()

    def _reload(self) -> None:
        """Switches to changed files once more than f orderers accept them, since their CA may not be known yet."""
        with suppress(OSError, TypeError, ValueError):
            used, file = self._selection.used, self.file.reload() if self.file.reload else self.file
            if file.contents != self.file.contents and len(self._responding(used, file)) > faulty_max(len(used)):
                self.file = file
                self._apply()

    def _apply(self) -> None:
        with self._lock:
            if self._is_closed:
                return
            used = self._selection.used
            for address in used:
                settings = next(iter(self._alternatives(address, self.file).values()))
                if address in self._known:
                    self._known[address].use(settings)
                else:
                    self._known[address] = Orderer(address, settings)
            self.orderers[:] = [self._known[address] for address in used]

    def _alternatives(self, address: str, file: ConnectionFile) -> dict[bytes | None, ConnectionFile]:
        """The settings to try for an address, beginning with those that have last worked. Never empty.

        Each has the CAs of one owner. In a common list, a CA with the name of another would hide that one.
        """
        if not (config := self._config):
            return {None: file}
        is_listed = address in file.addresses
        file = file if is_listed else replace(file, server_name=None)
        learned = config.cas(address)
        likeliest = self._vouching.get(address, None if is_listed else next(iter(learned), None))
        found: dict[bytes | None, ConnectionFile] = {}
        # The file's CAs may belong to another member.
        if is_listed or not config.is_bft or not learned:
            found[None] = file
            learned = {msp_id: cas for msp_id, cas in learned.items() if not file.trusts(cas)}
        found |= {msp_id: file.only_trusting(cas) for msp_id, cas in learned.items()}
        return dict(sorted(found.items(), key=lambda item: item[0] != likeliest))

    def _responding(self, addresses: list[str], file: ConnectionFile) -> list[str]:
        probes = {address: spawn(partial(self._probe, address, file)) for address in addresses}
        return [address for address, probe in probes.items() if probe.result()]

    def _probe(self, address: str, file: ConnectionFile) -> bool:
        deadline = time.monotonic() + CONNECT
        for msp_id, settings in self._alternatives(address, file).items():
            # Other CAs do not help if the orderer is silent.
            if time.monotonic() < deadline and self._responds(address, settings):
                self._vouching[address] = msp_id
                return True
        return False

    def _responds(self, address: str, file: ConnectionFile) -> bool:
        with self._lock:
            if self._is_closed:
                return False
            self._probing.add(orderer := Orderer(address, file))
        try:
            only_block(orderer.deliver(seek(file.signer, None, None, best_effort=True), CONNECT))
        except ClientError:
            return False
        finally:
            with self._lock:
                self._probing.remove(orderer)
                orderer.close()
        return True
