"""Checks which changes make `.ci/run` test a package again, with the real workspace."""

import unittest
from pathlib import Path

from inputs import inputs_hash, read_packages

PACKAGES = read_packages()


def affected_by(path: str) -> set[str]:
    before, after = {Path(path): "old"}, {Path(path): "new"}
    return {
        name for name in PACKAGES if inputs_hash(name, PACKAGES, before, "") != inputs_hash(name, PACKAGES, after, "")
    }


class Inputs(unittest.TestCase):
    def test_node_source_affects_only_its_dependants(self) -> None:
        self.assertEqual(affected_by("orderer/src/lib.rs"), {"orderer", "simulation", "tests"})

    def test_indirect_and_dev_dependencies_are_inputs(self) -> None:
        self.assertIn("ordain-agent", affected_by("server-kit/yaml/src/lib.rs"))
        self.assertIn("sdk", affected_by("tests/fakeorderer/src/lib.rs"))
        self.assertIn("configtx", affected_by("idemix/src/lib.rs"))

    def test_other_files_affect_every_package(self) -> None:
        for path in ("Cargo.lock", "orderer/Cargo.toml", "docs/start.md", "tests/vectors/README.md", ".ci/run"):
            self.assertEqual(affected_by(path), set(PACKAGES), path)

    def test_toolchain_is_an_input(self) -> None:
        self.assertNotEqual(inputs_hash("ledger", PACKAGES, {}, "1.95"), inputs_hash("ledger", PACKAGES, {}, "1.96"))
