#!/usr/bin/env python3
"""Print each workspace package with a hash of the inputs of its tests, lints and documentation.

The inputs are the toolchain and all files of the repository, except the sources, tests and benchmarks of the packages
that it does not depend on. The package `tests` is not listed, because it runs the binaries of other packages.
"""

import hashlib
import json
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

# A package's other files can be inputs of any package. For example, `tests/vectors` is in the directory of `tests`.
OWN_DIRECTORIES = ("src", "tests", "benches")
COMPILER_VARIABLES = ("CARGO_ENCODED_RUSTFLAGS", "RUSTFLAGS", "RUSTDOCFLAGS")


class Package(NamedTuple):
    directory: Path
    dependencies: set[str]
    dev_dependencies: set[str]


def output(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def read_packages() -> dict[str, Package]:
    """Return the workspace's packages. Optional dependencies count, because another package can enable them."""
    metadata = json.loads(output("cargo", "metadata", "--no-deps", "--format-version=1"))
    packages = {}
    for package in metadata["packages"]:
        own = [dependency for dependency in package["dependencies"] if "path" in dependency]
        packages[package["name"]] = Package(
            directory=Path(package["manifest_path"]).parent.relative_to(metadata["workspace_root"]),
            dependencies={dependency["name"] for dependency in own if dependency["kind"] != "dev"},
            dev_dependencies={dependency["name"] for dependency in own if dependency["kind"] == "dev"},
        )
    return packages


def read_files() -> dict[Path, str]:
    """Return the mode and content hash of each file that Git tracks or would add."""
    names = output("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
    paths = [path for path in map(Path, names) if path.is_file()]
    return {path: f"{os.access(path, os.X_OK)} {hashlib.sha256(path.read_bytes()).hexdigest()}" for path in paths}


def compiled_with(name: str, packages: Mapping[str, Package]) -> set[str]:
    """Return the packages that the tests of `name` compile."""
    found: set[str] = set()
    pending = {name, *packages[name].dev_dependencies}
    while pending:
        found.add(package := pending.pop())
        pending |= packages[package].dependencies - found
    return found


def inputs_hash(name: str, packages: Mapping[str, Package], files: Mapping[Path, str], toolchain: str) -> str:
    others = packages.keys() - compiled_with(name, packages)
    excluded = tuple(f"{packages[other].directory / own}/" for other in others for own in OWN_DIRECTORIES)
    inputs = sorted((str(path), content) for path, content in files.items() if not str(path).startswith(excluded))
    return hashlib.sha256(json.dumps([name, toolchain, inputs]).encode()).hexdigest()


def main() -> None:
    os.chdir(Path(__file__).resolve().parent.parent)
    flags = [os.environ.get(variable) for variable in COMPILER_VARIABLES]
    toolchain = f"{output('rustc', '--version', '--verbose')}{flags}"
    packages, files = read_packages(), read_files()
    for name in sorted(packages.keys() - {"tests"}):
        print(name, inputs_hash(name, packages, files, toolchain))


if __name__ == "__main__":
    main()
