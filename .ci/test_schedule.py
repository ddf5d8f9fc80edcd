"""Checks that `.ci/run`, `.ci/run --all` or `.ci/long` runs every suite and every ignored test.

It reads sources instead of test executables, because `.ci/run` does not build every suite.
"""

import argparse
import json
import re
import subprocess
import unittest
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
UNIT_TESTS = "unit tests"
IGNORED_FUNCTION = re.compile(r"^\s*#\[(?:ignore|cfg_attr\([^\]]*\bignore)\b.*?\bfn (\$?\w+)", re.DOTALL | re.MULTILINE)
IGNORED_GROUP = re.compile(r'\.in_group\("(\w+)"\)')


@dataclass(frozen=True)
class Item:
    """The default tests of a target, or its ignored test of the given name."""

    package: str
    target: str
    ignored_name: str = ""


def output(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


def scheduled_code(script: str, *options: str) -> str:
    """Returns the commands of the script's suites and the shell functions that they call, without comments."""
    source = re.sub(r"(?m)^\s*#.*", "", (ROOT / script).read_text())
    functions = dict(re.findall(r"(?ms)^(\w+)\(\) \{$(.*?)^\}$", source))
    code = re.sub(r"(?m)^\S+", "", output(script, "--list", *options))
    while called := set(re.findall(r"[\w/.-]+", code)) & functions.keys():
        code += "".join(functions.pop(name) for name in called)
    return code


def cargo_test_commands(code: str) -> Iterator[argparse.Namespace]:
    aliases = re.findall(r'(?m)^([\w-]+) = "+(test [^"]+)', (ROOT / ".cargo/config.toml").read_text())
    for name, command in aliases:
        code = re.sub(rf"cargo {name}\b", " ".join(["cargo", *command.split()]), code)
    code = re.sub(r'--config "[^"]*"', "", code.replace("run_tests ", "cargo test "))
    parser = argparse.ArgumentParser(allow_abbrev=False)
    parser.add_argument("filters", nargs="*")
    parser.add_argument("-p", "--package", action="append", default=[])
    for option in ("--test", "--skip", "--test-threads"):
        parser.add_argument(option, action="append", default=[])
    for flag in ("--lib", "--bins", "--no-run"):
        parser.add_argument(flag, action="store_true")
    parser.add_argument("--ignored", "--include-ignored", action="store_true")
    for flag in ("--workspace", "--no-default-features", "--release", "--doc", "--quiet", "--nocapture"):
        parser.add_argument(flag, action="store_true")
    for arguments in re.findall(r"cargo test ([^;|&\n]*)", code):
        yield parser.parse_intermixed_args([word for word in arguments.split() if word != "--"])


def runs(command: argparse.Namespace, item: Item) -> bool:
    has_target = command.lib if item.target == UNIT_TESTS else item.target in command.test
    has_package = not command.package or item.package in command.package
    if command.no_run or not has_target or not has_package:
        return False
    if not item.ignored_name:
        return not (command.ignored or command.filters or command.skip)
    is_selected = not command.filters or any(word in item.ignored_name for word in command.filters)
    return command.ignored and is_selected and not any(word in item.ignored_name for word in command.skip)


def ignored_names(root_file: Path) -> Iterator[str]:
    has_directory = root_file.stem in ("lib", "main")
    for file in root_file.parent.rglob("*.rs") if has_directory else [root_file]:
        parts = () if file == root_file else file.relative_to(root_file.parent).with_suffix("").parts
        module = "".join(f"{part}::" for part in parts if part != "mod")
        source = file.read_text()
        yield from (module + function for function in IGNORED_FUNCTION.findall(source))
        yield from (f"{group}::" for group in IGNORED_GROUP.findall(source))


def workspace_items() -> Iterator[Item]:
    for package in json.loads(output("cargo", "metadata", "--no-deps", "--format-version", "1"))["packages"]:
        for target in package["targets"]:
            if target["kind"] != ["test"] and not target["test"]:
                continue
            name = target["name"] if target["kind"] == ["test"] else UNIT_TESTS
            yield Item(package["name"], name)
            yield from (Item(package["name"], name, test) for test in ignored_names(Path(target["src_path"])))


def unscheduled(code: str) -> set[Item]:
    commands = list(cargo_test_commands(code))
    return {item for item in workspace_items() if not any(runs(command, item) for command in commands)}


class Schedule(unittest.TestCase):
    def setUp(self) -> None:
        self.code = scheduled_code(".ci/run", "--all") + scheduled_code(".ci/long")

    def test_every_target_and_ignored_test_is_scheduled(self) -> None:
        self.assertEqual(unscheduled(self.code), set(), "add a suite for these tests to .ci/run or .ci/long")

    def test_every_check_script_is_scheduled(self) -> None:
        # The benchmarks report figures, and neither pass nor fail.
        scripts = output("git", "ls-files", "*/check", "tests/*/run", "tests/*/run.py", ":!tests/bench")
        self.assertIn("docs/check", scripts)
        self.assertEqual([script for script in scripts.split() if script not in self.code], [])

    def test_removed_command_is_detected(self) -> None:
        for text, item in [
            ("cargo suite hsm", Item("tests", "hsm")),
            ("long::", Item("tests", "cluster", "long::")),
            ("5000_seeds", Item("ledger", UNIT_TESTS, "archive::tests::nothing_is_missing_in_5000_seeds")),
        ]:
            with self.subTest(text):
                self.assertIn(item, unscheduled(self.code.replace(text, "removed")))


if __name__ == "__main__":
    unittest.main()
