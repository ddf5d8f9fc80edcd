"""tutorial.py DOCS PROJECT : runs the examples of the pages on applications in order, and compares their output.

A block marked `sh` is a command, and one marked `python` is a program. A following block marked `text` is its output, in which a
line of only `...` matches any number of lines. Hashes, times and sizes may differ.
"""

import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

PAGES = ("applications.md", "applications/retries.md", "applications/reading.md", "applications/proofs.md")
OTHER_LANGUAGES = "\n## Node.js\n"
"""The tutorial ends here. documented-installations.sh runs the rest of its page."""
VOLATILE = re.compile(r"\b[0-9a-f]{64}\b|\d{4}-\d\d-\d\d[T ][\d:.]+|\b\d{4,}(?= bytes)")
STEP_TIMEOUT = 300
"""Seconds for one example. The slowest downloads the package's dependencies."""


def examples(page: str) -> Iterator[tuple[str, str | None]]:
    """Yields each example as a shell command, with the output that the page shows."""
    blocks = re.findall(r"(?ms)^```(\S*)\n(.*?)^```$", page.partition(OTHER_LANGUAGES)[0])
    for (language, code), (following, text) in zip(blocks, [*blocks[1:], ("", "")], strict=True):
        shown = text if following == "text" else None
        if language == "sh":
            yield code, shown
        # A program without output is the listing of a file, which has its own test.
        elif language == "python" and shown:
            yield f"python -c {shlex.quote(code)}", shown


def compare(command: str, shown: str, printed: str) -> None:
    lines = VOLATILE.sub("*", shown).splitlines(keepends=True)
    pattern = "".join(r"(?:.*\n)*" if line == "...\n" else re.escape(line) for line in lines)
    if not re.fullmatch(pattern, VOLATILE.sub("*", printed)):
        sys.exit(f"{command}\nthe page shows:\n{shown}\nit printed:\n{printed}")


def serve(command: str, last_line: str, project: str, nodes: ExitStack) -> str:
    """Starts a command that the reader leaves running, and returns its output up to that line."""
    node = subprocess.Popen(
        shlex.split(command), cwd=project, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    nodes.enter_context(node)
    nodes.callback(node.terminate)
    assert node.stdout
    printed = ""
    for line in node.stdout:
        printed += line
        if line.strip() == last_line:
            break
    return printed


def run(command: str, project: str) -> str:
    result = subprocess.run(
        ["bash", "-ec", command],
        cwd=project,
        check=False,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=STEP_TIMEOUT,
    )
    if result.returncode:
        sys.exit(f"{command}\n{result.stdout}\nthe command failed")
    return result.stdout


def main(docs: str, project: str) -> None:
    # Each example has its own shell, which repeats the page's activation of the virtual environment.
    activation = ""
    with ExitStack() as nodes:
        for name in PAGES:
            compared = 0
            for command, shown in examples(Path(docs, name).read_text()):
                if shown and command.startswith("orderer quickstart"):
                    printed = serve(command, shown.splitlines()[-1], project, nodes)
                else:
                    printed = run(activation + command, project)
                activation += "".join(re.findall(r"(?m)^\. .*\n", command))
                if shown:
                    compare(command, shown, printed)
                    compared += 1
            if not compared:
                sys.exit(f"{name} shows no output")
            print(f"{name}: {compared} outputs compared")


if __name__ == "__main__":
    main(*sys.argv[1:])
