"""Keeps a client's orderers, TLS CAs and certificates current while it is in use."""

from __future__ import annotations

import math
import os
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, as_completed, wait
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TypeVar

from .config import faulty_max
from .config_file import ConfigFile, rank
from .connection_file import ConnectionFile
from .endpoints import Endpoints, Selection
from .errors import ClientError
from .loop import launch
from .messages import Block
from .orderer import CONNECT, Orderer, only_block, seek
from .signer import Signer
from .threads import PerProcess, spawn

INTERVAL = 2.0
"""Seconds between checks, and the longest delay that the first check adds to a call."""

Result = TypeVar("Result")
Test = Callable[[str, ConnectionFile], bool]
"""Whether an address works with these settings."""


class Discovery:
    """Owns the connections. `newer_config` returns a verified config block after a number, if there is one."""

    def __init__(self, file: ConnectionFile, newer_config: Callable[[int], Block | None]) -> None:
        self.file = file
        # Removed orderers stay open, because calls to them may be in flight.
        self._known: dict[str, Orderer] = {}
        self.orderers: list[Orderer] = []
        """Changes in place."""
        self._vouching: dict[str, bytes | None] = {}
        """The MSP ID of the organisation whose CAs are tried first for each address, or None for the file's CAs."""
        self._probing: set[Orderer] = set()
        self._selection = Selection(list(dict.fromkeys(file.addresses)), file.own_nodes)
        self._config = Endpoints(file.genesis, file.addresses) if file.genesis else None
        self._selection.observe(self._config.addresses if self._config else [])
        self._config_file: ConfigFile | None = None
        if file.genesis and file.genesis_path:
            self._config_file = ConfigFile(file.genesis, file.genesis_path, file.addresses)
        self._verified: Block | None = None
        """The newest config that this client has verified."""
        self._newer_config = newer_config
        self._first: Future[None] | None = None
        self._first_until = -math.inf
        self._due: dict[int, float] = {}
        """By process ID, because a check does not continue in a forked child."""
        self.is_closed = False
        self._lock = PerProcess(threading.Lock)
        self._choose_first_cas()
        self._apply()

    def _choose_first_cas(self) -> None:
        """With the wrong CAs, too few orderers confirm a config, and the client must read all blocks before it."""
        file, genesis = self.file, self._config
        if genesis and self._config_file and file.tls_pems:
            with suppress(ValueError):
                self._config = Endpoints(self._config_file.read().block, file.addresses)
                self._vouching |= self._config.likely_issuers(file.addresses, file.tls_pems[0], genesis)

    def close(self) -> None:
        """Closes all connections."""
        with self._lock():
            self.is_closed = True
            for orderer in [*self._known.values(), *self._probing]:
                orderer.close()

    def poll(self) -> None:
        """Starts a check in the background if one is due."""
        with self._lock():
            if time.monotonic() >= self._due.get(os.getpid(), -math.inf) and not self.is_closed:
                self._due[os.getpid()] = math.inf
                check = spawn(self._check)
                if not self._first:
                    self._first, self._first_until = check, time.monotonic() + INTERVAL
        if self._first and (left := self._first_until - time.monotonic()) > 0 and not self._first.done():
            wait([self._first], left)

    def has_renewed(self, refused: Signer) -> bool:
        """Whether the files have newer certificates than `refused`, which are in use now."""
        self._reload()
        return self.file.signer is not refused

    def _check(self) -> None:
        try:
            self._reload()
            if self._config_file:
                before = self._selection.used
                self._learn(self._config_file)
                # Other orderers or CAs may lead to a newer config, which a short-lived client must save now.
                if not self._selection.is_confirmed and (self._selection.used != before or self._try_other_cas()):
                    self._learn(self._config_file)
                spawn(self._try_other_cas)
        finally:
            self._due[os.getpid()] = time.monotonic() + INTERVAL

    def _learn(self, config_file: ConfigFile) -> None:
        saved, is_current = config_file.read(), False
        with suppress(ClientError, ValueError):
            known = self._verified or config_file.genesis
            fetched = self._newer_config(known.number) or known
            Endpoints(fetched, [])  # rejects a malformed config
            is_current = rank(fetched) >= rank(saved.block)
            self._verified = fetched
        # Among configs of equal rank, the first one wins.
        newest = max(self._verified or saved.block, saved.block, key=rank)
        config = self._config = Endpoints(newest, self.file.addresses)
        self._selection.is_confirmed |= is_current
        self._selection.observe(saved.endpoints + config.addresses)
        saving = spawn(partial(self._save_if_confirmed, config_file, saved.block))
        candidates = self._selection.candidates(config)
        responding = self._responding(candidates, self.file)
        self._selection.update(config, responding)
        self._apply()
        failed = "" if is_current else ", ".join(one for one in candidates if one not in responding)
        error = failed and f"; other endpoints of the channel have failed too: {failed}"
        unused = next((one for one in responding if one not in self._selection.used), None)
        if error and unused and not config.has_majority(responding):
            error += (
                f"; {unused} responds, but a majority of the endpoints does not; "
                f"if it is still a member, run ordain config fetch --refresh --orderer {unused}"
            )
        for orderer in list(self.orderers):
            orderer.failover_error = error
        # A failure only postpones the saving until the next check.
        wait([saving])

    def _save_if_confirmed(self, config_file: ConfigFile, saved: Block) -> None:
        """One Raft orderer can sign a config that the channel lacks, and a lagging orderer reports an old one."""
        config, listed = self._verified, self.file.addresses
        if not config or config.hash() == saved.hash():
            return
        if not self._selection.lists_an_endpoint() or not config_file.is_writable():
            return
        old, new = Endpoints(saved, listed), Endpoints(config, listed)
        # The new config must not choose its own witnesses, or their CAs.
        agreeing, disagreeing = self._poll(old.with_listed(listed), old, config)
        if not old.confirms(len(agreeing), disagreeing) or self.is_closed:
            return
        is_rollback = rank(config) < rank(saved)
        if not is_rollback or new.has_majority(self._poll(new.addresses, new, config)[0]):
            config_file.write(config, new.addresses, may_roll_back=is_rollback)

    def _poll(self, addresses: list[str], cas: Endpoints, config: Block) -> tuple[list[str], int]:
        """The orderers whose current config is `config`, and the number of those with another. Stops at a majority."""
        requests = {spawn(partial(self._current_config_hash, address, cas)): address for address in addresses}
        agreeing, disagreeing = [], 0
        for request in as_completed(requests):
            if request.result() == config.hash():
                agreeing.append(requests[request])
            elif request.result():
                disagreeing += 1
            if 2 * len(agreeing) > len(addresses):
                break
        return agreeing, disagreeing

    def _current_config_hash(self, address: str, cas: Endpoints) -> bytes | None:
        """Returns None unless the orderer is ordering the channel."""

        def request(orderer: Orderer) -> bytes:
            signer = self.file.signer
            number = only_block(orderer.deliver(seek(signer, None, None, best_effort=False), CONNECT)).last_config
            header = seek(signer, number, number, best_effort=True, headers=True)
            return only_block(orderer.deliver(header, CONNECT)).hash()

        deadline = time.monotonic() + CONNECT
        for settings in self._alternatives(address, self.file, cas).values():
            if time.monotonic() < deadline and (found := self._request(address, settings, request)):
                return found
        return None

    def _try_other_cas(self) -> bool:
        """An orderer may fail because it has a certificate from a new CA. Returns whether one responds again."""
        failing = [orderer.address for orderer in list(self.orderers) if orderer.is_suspect]
        addresses = [address for address in failing if len(self._alternatives(address, self.file)) > 1]
        if not self._responding(addresses, self.file, self._responds_to_ping):
            return False
        self._apply()
        return True

    def _reload(self) -> None:
        """Switches to changed files once more than f orderers accept them, since their CA may not be known yet."""
        with suppress(OSError, TypeError, ValueError):
            used, file = self._selection.used, self.file.reload() if self.file.reload else self.file
            if file.contents != self.file.contents and len(self._responding(used, file)) > faulty_max(len(used)):
                self.file = file
                self._apply()

    def _apply(self) -> None:
        with self._lock():
            if self.is_closed:
                return
            used = self._selection.used
            for address in used:
                settings = next(iter(self._alternatives(address, self.file).values()))
                if address in self._known:
                    self._known[address].use(settings)
                else:
                    self._known[address] = Orderer(address, settings)
            self.orderers[:] = [self._known[address] for address in used]

    def _alternatives(
        self, address: str, file: ConnectionFile, config: Endpoints | None = None
    ) -> dict[bytes | None, ConnectionFile]:
        """The settings to try for an address, beginning with those that have last worked. Never empty.

        Each has the CAs of one owner. In a common list, a CA with the name of another would hide that one.
        """
        if not (config := config or self._config):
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

    def _responding(self, addresses: list[str], file: ConnectionFile, test: Test | None = None) -> list[str]:
        probes = {address: spawn(partial(self._probe, address, file, test or self._responds)) for address in addresses}
        return [address for address, probe in probes.items() if probe.result()]

    def _probe(self, address: str, file: ConnectionFile, test: Test) -> bool:
        deadline = time.monotonic() + CONNECT
        for msp_id, settings in self._alternatives(address, file).items():
            # Other CAs do not help if the orderer is silent.
            if time.monotonic() < deadline and test(address, settings):
                self._vouching[address] = msp_id
                return True
        return False

    def _responds(self, address: str, file: ConnectionFile) -> bool:
        newest = seek(file.signer, None, None, best_effort=True)
        return bool(self._request(address, file, lambda orderer: only_block(orderer.deliver(newest, CONNECT))))

    def _responds_to_ping(self, address: str, file: ConnectionFile) -> bool:
        """Unlike `_responds`, this needs no read access."""
        return bool(self._request(address, file, lambda orderer: launch(orderer.ping()).result() or True))

    def _request(self, address: str, file: ConnectionFile, request: Callable[[Orderer], Result]) -> Result | None:
        """Uses a new connection. Returns None after an error."""
        with self._lock():
            if self.is_closed:
                return None
            self._probing.add(orderer := Orderer(address, file))
        try:
            return request(orderer)
        except ClientError:
            return None
        finally:
            with self._lock():
                self._probing.remove(orderer)
                orderer.close()
