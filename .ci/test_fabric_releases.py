"""Tests `.ci/fabric-releases` on a repository with made-up tags."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().with_name("fabric-releases")


class FabricReleases(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.clone = Path(folder.name)
        (self.clone / "list").write_text("# comment\nv2.5.9\nv3.1.9\nv2.5.10\n")
        self.git("init")
        for tag in ("v1.4.12", "v2.2.15", "v2.5.9", "v2.5.10", "v3.1.9", "v3.2.0-rc1"):
            self.release(tag)

    def git(self, *arguments: str) -> None:
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
        subprocess.run(["git", *identity, *arguments], cwd=self.clone, check=True, capture_output=True)

    def release(self, tag: str) -> None:
        (self.clone / "go.mod").write_text(f"library {tag}\n")
        self.git("add", "go.mod")
        self.git("commit", "--message", tag)
        self.git("tag", tag)

    def script(self, *arguments: str) -> tuple[int, str]:
        variables = {**os.environ, "FABRIC_RELEASES": str(self.clone / "list")}
        ended = subprocess.run([SCRIPT, *arguments], cwd=self.clone, env=variables, capture_output=True, check=False)
        return ended.returncode, ended.stdout.decode()

    def test_releases_are_compared_by_number(self) -> None:
        self.assertEqual(self.script("newest", "2"), (0, "v2.5.10\n"))
        self.assertEqual(self.script("older"), (0, "v2.5.9\n"))

    def test_older_lines_and_candidates_pass(self) -> None:
        self.assertEqual(self.script("check", "."), (0, ""))

    def test_newer_tag_fails_with_its_diff(self) -> None:
        for tag, base in (("v2.5.11", "v2.5.10"), ("v3.1.10", "v3.1.9"), ("v4.0.0", "v3.1.9")):
            with self.subTest(tag):
                self.release(tag)
                status, output = self.script("check", ".")
                self.assertEqual(status, 1)
                self.assertIn(f"-library {base}\n+library {tag}\n", output)

    def test_clone_without_tags_fails(self) -> None:
        self.git("tag", "--delete", "v3.1.9")
        self.assertEqual(self.script("check", "."), (2, ""))


if __name__ == "__main__":
    unittest.main()
