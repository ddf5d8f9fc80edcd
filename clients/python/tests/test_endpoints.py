"""The selection of endpoints from a config."""

import unittest
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from ordain_client import RefusedError, UnavailableError
from ordain_client.config_file import ConfigFile
from ordain_client.connection_file import ConnectionFile
from ordain_client.discovery import Discovery
from ordain_client.endpoints import Endpoints, Selection
from ordain_client.messages import Block, encode
from ordain_client.orderer import Orderer
from ordain_client.signer import Signer

from .fixtures import RAFT, USER, config_block


def at(ports: str) -> list[str]:
    return [f"node:{port}" for port in ports]


def endpoints(kind: str, consenters: str, offered: str) -> Endpoints:
    return Endpoints(config_of(kind, consenters, offered), [])


def config_of(kind: str, consenters: str, offered: str, ca: Callable[[int], str] = str) -> Block:
    """Each digit is an address. Each word in `offered` is an organisation, whose MSP ID and CA are its index."""

    def value(name: str, content: bytes) -> bytes:
        return encode({3: encode({1: name, 2: encode({2: content})})})

    group = raft = bft = b""
    for org, (port, ports) in enumerate(zip(consenters, offered.split(), strict=True)):
        msp = value("MSP", encode({2: encode({1: str(org), 9: ca(org)})}))
        addresses = value("Endpoints", b"".join(encode({1: one}) for one in at(ports)))
        group += encode({2: encode({1: str(org), 2: msp + addresses})})
        raft += encode({1: encode({1: "node", 2: int(port)})})
        bft += encode({1: encode({2: "node", 3: int(port), 4: str(org)})})
    group += value("ConsensusType", encode({1: kind, 2: raft})) + value("Orderers", bft)
    config = encode({1: encode({2: encode({2: encode({1: "Orderer", 2: group})})})})
    return replace(config_block(config), number=1)


def pem(names: str, newline: str = "\n") -> str:
    return "".join(newline.join(["-----BEGIN CERTIFICATE-----", one, "-----END CERTIFICATE-----", ""]) for one in names)


def started(kind: str, offered: str, file_cas: str, saved_cas: str = "") -> Discovery:
    """A new client of the addresses 1 to 4 and 9. Each letter is a CA, and the genesis block has "abcd"."""
    genesis = config_of(kind, "1234", offered, lambda org: pem("abcd"[org]))
    with TemporaryDirectory() as folder:
        path, pems = Path(folder, "genesis.block"), (pem(file_cas, "\r\n").encode(), None, None)
        if saved_cas:
            saved = config_of(kind, "1234", offered, lambda org: pem(saved_cas[org]))
            ConfigFile(genesis, path, []).write(saved, [], may_roll_back=False)
        file = ConnectionFile(Signer("test", USER, b""), at("12349"), None, None, genesis, None, pems)
        return Discovery(replace(file, genesis_path=path), lambda _: None)


def trusted(orderer: Orderer) -> str:
    assert orderer._file.tls_pems
    return "".join(line for line in orderer._file.tls_pems[0].decode().splitlines() if len(line) == 1)


class FirstCasTest(unittest.TestCase):
    def test_listed_endpoint_starts_with_the_cas_of_its_owner(self) -> None:
        for file_cas, saved_cas, expected in [
            ("a", "", "a b c d a"),
            ("a", "wxcd", "w x c d a"),
            ("w", "wxcd", "w x c d w"),
            ("w", "", "w w w w w"),
            ("aw", "", "aw aw aw aw aw"),
        ]:
            for kind in ("BFT", "etcdraft"):
                with self.subTest(kind=kind, file_cas=file_cas, saved_cas=saved_cas):
                    orderers = started(kind, "1 2 3 4", file_cas, saved_cas).orderers
                    self.assertEqual(" ".join(map(trusted, orderers)), expected)

    def test_address_with_two_owners_starts_with_the_cas_of_the_file(self) -> None:
        self.assertEqual(trusted(started("etcdraft", "12 2 3 4", "b").orderers[1]), "b")

    def test_identity_without_read_access_finds_the_right_cas(self) -> None:
        async def ping(orderer: Orderer) -> None:
            if trusted(orderer) != "a":
                raise UnavailableError

        discovery = started("etcdraft", "1 29 3 4", "a")
        proxy = discovery.orderers[4]
        proxy.is_suspect = True
        self.assertEqual(trusted(proxy), "b")
        with patch.object(Orderer, "ping", ping), patch.object(Orderer, "deliver", side_effect=RefusedError):
            discovery._try_other_cas()
        self.assertEqual(trusted(proxy), "a")


class EndpointsTest(unittest.TestCase):
    def test_organisation_gets_one_vote_and_displaces_nobody(self) -> None:
        for kind, consenters, offered, expected, cas in [
            ("etcdraft", "123", "45671 2 3", "123", b"102"),
            ("etcdraft", "789", "1456 2 3", "123", b"102"),
            ("BFT", "1234", "256 2 3 4", "2345", b"1"),
            ("BFT", "6789", "2 25 3 4", "234", b"01"),
            ("BFT", "6789", "21 2 3 4", "234", b"01"),
        ]:
            with self.subTest(offered):
                config = endpoints(kind, consenters, offered)
                self.assertEqual((config.addresses, b"".join(config.cas("node:2"))), (at(expected), cas))

    def test_cas_of_different_owners_are_never_in_one_list(self) -> None:
        file = ConnectionFile(Signer("test", USER, b""), at("2"), None, None, None, tls_pems=(b"file", None, None))
        for kind, expected in [("etcdraft", [b"file", b"1", b"0", b"2"]), ("BFT", [b"file", b"1"])]:
            discovery = Discovery(file, lambda _: None)
            discovery._config = endpoints(kind, "123", "1 2 3")
            with patch.object(Discovery, "_responds", side_effect=[False, True]):
                alternatives = discovery._alternatives("node:2", file).values()
                self.assertEqual([one.tls_pems and one.tls_pems[0] for one in alternatives], expected)
                self.assertEqual(discovery._responding(at("2"), file), at("2"))
            self.assertEqual(next(iter(discovery._alternatives("node:2", file))), b"1")
            discovery.close()

    def test_faulty_bft_members_cannot_block_a_confirmation(self) -> None:
        for kind, expected in [("BFT", [False, True, False, True]), ("etcdraft", [False, False, False, True])]:
            config = endpoints(kind, "1234", "1 2 3 4")
            self.assertEqual([config.confirms(*votes) for votes in [(0, 0), (1, 1), (2, 2), (2, 1)]], expected)

    def test_flood_of_endpoints_is_bounded_and_keeps_listed_nodes(self) -> None:
        with TemporaryDirectory() as folder:
            file = ConfigFile(RAFT[0], Path(folder, "genesis.block"), at("1"))
            for addresses in [at("1"), *([f"{host}:{port}" for port in range(999)] for host in ("a", "b", "c" * 300))]:
                file.write(RAFT[0], addresses, may_roll_back=False)
            saved = file.read().endpoints
            self.assertEqual((len(saved), saved[0], max(map(len, saved))), (1024, "node:1", 6))

    def test_new_own_node_does_not_prevent_failover_to_the_founders(self) -> None:
        genesis = endpoints("etcdraft", "123", "1 2 3")
        genesis.number = 0
        for own_nodes, expected in [("1", ""), ("19", "23")]:
            selection = Selection(at("19"), tuple(at(own_nodes)))
            selection.observe(genesis.addresses)
            self.assertEqual(selection.candidates(genesis), at(expected))

    def test_former_member_cannot_capture_the_selection(self) -> None:
        for kind, listed, is_confirmed, rounds, expected in [
            ("BFT", "1239", True, [("1234", "1234"), ("1245", "123459")], "1245"),
            ("BFT", "19", True, [("1234", "12349")], "1234"),
            ("etcdraft", "1", False, [("123", "3")], "1"),
            ("etcdraft", "7891", False, [("789", ""), ("123", "12")], "12"),
            ("etcdraft", "7891", False, [("789", ""), ("123", "17")], "7891"),
        ]:
            selection = Selection(at(listed))
            selection.is_confirmed = is_confirmed
            for nodes, reachable in rounds:
                config = endpoints(kind, nodes, " ".join(nodes))
                selection.observe(config.addresses)
                selection.update(config, [one for one in selection.candidates(config) if one in at(reachable)])
            with self.subTest(listed):
                self.assertEqual(selection.used, at(expected))
