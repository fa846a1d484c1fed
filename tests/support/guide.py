r"""Types the commands of a documentation page like a newcomer, and compares what they print.

    $ conclave kill leader          a command; `\` continues it
    kill leader → n1 (11 ms)        its output; numbers may differ, and the order of lines
    …                               any lines, or any text within a line

A command must succeed, unless the page shows an error or another verdict. All commands share one
shell. A verdict has to be the one on the page. Durations depend on the machine, so drills get
limits that no load changes: see `patient_drill`, `EXAMPLES` and `REPLACED`.

`<!-- needs jq -->` before a block leaves it out on machines without this program. The page's test
then names the block in a skip. `NO_TEST_HAS` lists the needs that no machine meets.
"""

from __future__ import annotations

import os
import re
import select
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Container, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import psutil
import yaml
from markdown_it import MarkdownIt

from conclave.tools.cli.framework.exit import Exit
from tests.support import no_cloud
from tests.support.control_plane import SEARCH_PATH
from tests.support.live_cluster import processes_in
from tests.support.patient_drill import LIGHT, LONG, patient
from tests.support.process_end import end_all

DEADLINE_S = 240
"""Only ends a hang."""
HANGS = "IT DOES NOT END"
ENDED_BY_TIMEOUT = 124
ROOT = Path(__file__).parents[2]
NO_TEST_HAS = {
    "the-submodule": "a project with conclave as its git submodule",
    "your-controller": "a Kubernetes controller of the reader",
    "a-registry": "images from a registry",
    "conda-forge": "a network; test_kube_start.py has one, and types this block",
    "a-whole-search": "too long to run twice; test_readme.py compares it with the guide's block",
}
SETTINGS = {"NO_COLOR": "1", "CONCLAVE_DOWN_YES": "1", "CONCLAVE_DRILL_SERVICE_FAULTS": "pause"}
"""The newcomer says yes to questions, and is in a hurry."""
BUILT_IN = re.compile(r"(?<=\s)(kube-)?leader-kill(?!\S)")
"""The built-in drills that the pages run."""
EXAMPLES = {"members/dead-leader.yaml": LONG, "shop/shop.yaml": LONG}
"""The drill files that the pages run, with their limit."""
REPLACED = {
    "HEARTBEAT_MAX=100ms": "HEARTBEAT_MAX=2s",
    "heartbeat_max_ms=100": "heartbeat_max_ms=2000",
    "--budget unavailable_max=3s": f"--budget unavailable_max={LONG}",
    # Two runs on a busy machine can differ significantly.
    "compare --fail baseline new": "compare --fail new new",
}
OWN_TEST = """
import os


def test_cluster_is_there():
    assert os.environ["ETCDCTL_ENDPOINTS"]
"""
CODES = {
    "VIOLATED": Exit.VIOLATED,
    "bugs: 1 finding": Exit.VIOLATED,
    "ABORTED": Exit.ABORTED,
    "OVER BUDGET": Exit.BUDGET,
    "FOUND": Exit.BUDGET,
}
NEEDS = re.compile(r"<!-- needs (.+?) -->")
DIAGNOSING = re.compile(r"\bconclave (health|history)\b")
DIAGNOSED = re.compile(r"  cause: |  try: conclave diagnose|cause of term ")
"""Lines that these commands may add on a busy machine. They count only if the page shows one."""
LOW_DISK = re.compile(r"  warning: the disk of |  try: free some \w+ \(df ")
"""Lines that `health` and `status` add on a machine whose disk is nearly full."""
LOOP = r"""
exec 3<&0 </dev/null 2>&1
while IFS= read -r -d '' -u 3 line; do eval "$line"; printf '\0%s\0' $?; done
"""
OWN_NETWORK = """
import fcntl, os, socket, struct, sys
fcntl.ioctl(socket.socket(), 0x8914, struct.pack("16sh", b"lo", 1))  # SIOCSIFFLAGS, IFF_UP
os.execvp(sys.argv[1], sys.argv[1:])
"""
"""The usual ports are free there, whatever runs on this machine."""
IN_OWN_NETWORK = ("unshare", "--map-root-user", "--net", sys.executable, "-c", OWN_NETWORK)
UNIT = r"(?:\s?(?:ms|s|m|h|%|B|[kKMG]i?B?(?:/s)?)(?![a-zA-Z]))?"
NUMBER = r"\d(?:[\d.,:]*\d)?(?:\s\d{3}(?![\da-f]))*"
"""Punctuation after a number is not a part of it: a random ID may end with a digit or a letter.
Neither is the start of a checksum, as in `sha256 228a`."""
SHAPES = (
    (re.compile(r"(?<=^exit code )\d+|\d+(?= lost · )"), lambda exact: "#" * int(exact[0])),
    (re.compile(r"\x1b\[[\d;]*m"), ""),
    (re.compile(r"-[0-9a-f]{8,10}-[0-9a-z]{5}\b"), "-0"),  # pods
    (re.compile(rf"(?<![a-zA-Z])[+-]?(?:{NUMBER}{UNIT}(?:-(?=\d))?)+"), "0"),
    (re.compile(r"\b(n|fake-)\d+"), "n"),
    (re.compile(r"(?<!\S)-(?!\S)"), "0"),  # not known yet
    (re.compile(r"0 / 0"), "0"),
    (re.compile(r"\s+"), " "),
)


class Typed(NamedTuple):
    """One command of a page."""

    line: int
    command: str
    output: list[str]
    needs: list[str]


def typed_commands(page: str) -> Iterator[Typed]:
    """Yield the commands of a page in order."""
    needs: list[str] = []
    for token in MarkdownIt().parse(page):
        if token.type == "html_block":
            needs = [name for found in NEEDS.findall(token.content) for name in found.split(", ")]
            continue
        if token.type == "fence" and token.map and token.info in ("sh", "console"):
            yield from _commands(token.content, token.map[0] + 2, token.info == "console", needs)
        needs = []


def _commands(block: str, first: int, console: bool, needs: list[str]) -> Iterator[Typed]:
    found: Typed | None = None
    open_ = False
    for number, line in enumerate(block.splitlines(), first):
        if found and open_:
            found = found._replace(command=f"{found.command}\n{line}")
        elif not console or line.startswith("$ "):
            if found:
                yield found
            found = Typed(number, line.removeprefix("$ ") if console else line, [], needs)
        elif found:
            found.output.append(line)
            continue
        open_ = line.endswith("\\")
    if found:
        yield found


def shape(line: str) -> str:
    """Return a line without what differs between two runs."""
    for pattern, text in SHAPES:
        line = pattern.sub(text, line)
    return line.strip()


def difference(expected: list[str], found: list[str]) -> list[str]:
    """Return the lines that one side lacks. `…` stands for any lines, or any text in a line."""
    left = [line for line in found if line.strip()]
    missing = []
    for line in expected:
        if line.strip() in ("", "…"):
            continue
        pattern = re.compile(".*".join(map(re.escape, shape(line).split("…"))))
        same = next((each for each in left if pattern.fullmatch(shape(each))), None)
        if same is None:
            missing.append(f"- {line}")
        else:
            left.remove(same)
    whole = "…" not in [line.strip() for line in expected]
    return missing + [f"+ {line}" for line in left if whole or missing]


def codes_shown(output: list[str]) -> Container[int]:
    """Return the exit codes that fit the output that a page shows."""
    text = "\n".join(output)
    if "exit code" in text:  # the command ends with `echo`
        return {Exit.DONE}
    if re.search("^error: ", text, re.MULTILINE):
        return range(Exit.FAILED, Exit.BUDGET)
    return {next((code for word, code in CODES.items() if word in text), Exit.DONE)}


def stumbles(typed: Typed, code: int, lines: list[str]) -> list[str]:
    """Return what is wrong with the result of a command; [] = it is what the page shows."""
    whole = lines or ["no output"]
    if HANGS in lines:
        return whole
    if all(line.strip() in ("", "…") for line in typed.output):
        stopped = code == ENDED_BY_TIMEOUT and typed.command.startswith("timeout ")
        return [] if code == Exit.DONE or stopped else whole
    if not any(map(DIAGNOSED.match, typed.output)) and DIAGNOSING.search(typed.command):
        lines = [line for line in lines if not DIAGNOSED.match(line)]
    lines = [line for line in lines if not LOW_DISK.match(line)]
    return difference(typed.output, lines) if code in codes_shown(typed.output) else whole


def adapted(typed: Typed, folder: Path) -> str:
    """Return the command to type. It names a copy of its built-in drill in `folder`, which has
    long limits and short waits."""

    def copy(name: re.Match[str]) -> str:
        text = (ROOT / "tools" / "drill" / "library" / f"{name[0]}.yaml").read_text()
        drill = patient(yaml.safe_load(re.sub(r"sleep: \d+s", "sleep: 100ms", text)))
        if name[1]:  # each round rolls out a deployment
            drill["repeat"] = 1
        if not typed.output:  # a page's output counts operations that only a full load has
            drill.setdefault("workload", LIGHT)
        folder.mkdir(exist_ok=True)
        (folder / f"{name[0]}.yaml").write_text(yaml.safe_dump(drill, sort_keys=False))
        return f"{folder}/{name[0]}.yaml"

    command = typed.command
    for shown, replacement in REPLACED.items():
        command = command.replace(shown, replacement)
    return BUILT_IN.sub(copy, command) if re.match(r"conclave (drill )?run ", command) else command


def lacking(typed: Typed, path: str) -> list[str]:
    """Return the needs of a command that the folders of `path` do not meet."""
    return [
        name for name in typed.needs if name in NO_TEST_HAS or not shutil.which(name, path=path)
    ]


class Newcomer:
    """A shell in a new directory, on a network of its own."""

    def __init__(
        self, directory: Path, environment: Mapping[str, str], place: Sequence[str] = IN_OWN_NETWORK
    ) -> None:
        """`place` is a command that runs its arguments in another network."""
        self._directory, self._path = directory, environment["PATH"]
        self._shell = subprocess.Popen(
            [*place, "bash", "--norc", "-c", LOOP],
            cwd=directory,
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )

    def type(self, command: str) -> tuple[int, list[str]]:
        """Run a command, and return its exit code and the lines that it printed."""
        assert self._shell.stdin
        assert self._shell.stdout
        self._shell.stdin.write(command.encode() + b"\0")
        self._shell.stdin.flush()
        source, seen = self._shell.stdout.fileno(), b""
        while seen.count(b"\0") < 2:
            ready, _, _ = select.select([source], [], [], DEADLINE_S)
            if ready:
                part = os.read(source, 65_536)
                assert part, f"the shell has ended after {command!r}: {seen.decode()}"
                seen += part
            else:
                seen += f"\n{HANGS}\n".encode()
                end_all(psutil.Process(self._shell.pid).children(recursive=True))
        output, code, *_ = seen.split(b"\0")
        return int(code), output.decode().splitlines()

    def try_page(self, page: str) -> list[str]:
        """Type all commands of a page, and return what a newcomer would stumble over."""
        commands = [typed for typed in typed_commands(page) if not lacking(typed, self._path)]
        trouble = [] if commands else ["the page has no command that can be typed here"]
        for typed in commands:
            code, lines = self.type(adapted(typed, self._directory / "adapted"))
            if shown := "\n".join(stumbles(typed, code, lines)):
                trouble.append(f"line {typed.line}: {typed.command}\nexit code {code}\n{shown}\n")
        return trouble

    def close(self) -> None:
        assert self._shell.stdin
        self._shell.stdin.close()
        self._shell.wait(DEADLINE_S)


def search_path() -> str:
    """Return the newcomer's PATH."""
    folders = [f"{sys.prefix}/bin", os.environ["PATH"], SEARCH_PATH]
    return os.pathsep.join(folders)


@contextmanager
def newcomer_in(
    home: Path, place: Sequence[str] = IN_OWN_NETWORK, **variables: str
) -> Iterator[Newcomer]:
    """A newcomer in a new checkout that `make` has installed, without any cluster."""
    for name in ("Makefile", "setup.cfg", "pyproject.toml"):
        shutil.copyfile(ROOT / name, home / name)
    shutil.copytree(ROOT / "docs", home / "docs")
    for name, limit in EXAMPLES.items():
        file = home / "docs" / "guide" / "examples" / name
        drill = patient(yaml.safe_load(file.read_text()), limit)
        file.write_text(yaml.safe_dump(drill, sort_keys=False))
    (home / ".venv").mkdir()
    (home / ".venv" / "bin").symlink_to(Path(sys.prefix) / "bin")
    for mark in {"installed", *(path.name for path in Path(sys.prefix).glob("installed*"))}:
        (home / ".venv" / mark).touch()
    (home / "tests").mkdir()
    (home / "tests" / "test_own.py").write_text(OWN_TEST)
    kept = {
        name: os.environ[name] for name in ("LANG", "LC_ALL", "CONCLAVE_ETCD") if name in os.environ
    }
    with tempfile.TemporaryDirectory(prefix="cl-", dir="/tmp") as runtime:  # socket paths are short
        own = {"HOME": str(home), "PATH": search_path(), "XDG_RUNTIME_DIR": runtime}
        newcomer = Newcomer(home, kept | own | no_cloud.VARIABLES | SETTINGS | variables, place)
        try:
            yield newcomer
            newcomer.type("cd; conclave down --all --wipe")
        finally:
            newcomer.close()
            end_all(processes_in(Path(runtime)))
