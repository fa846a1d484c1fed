"""Translates printed hints into command lines, as a user who takes them literally. Pure."""

import re
from itertools import takewhile

from tests.sequences.operations.shell import Violation

HINT = re.compile(r"(?:^\s*try|; try|; next): (.+)$", re.MULTILINE)
EXPLANATION = re.compile(r"^(?!conclave )[^:;,]+: (?=conclave )")
ALTERNATIVE = re.compile(r"[,;] or |; |, (?=conclave )|, and if |, which |, for ")
AGAIN = re.compile(
    r"run the (?:same )?command again(?: with( -.+?))?(?: when .+)?$|rerun the command$|try again"
)
"""`the same` and `rerun` are the words of earlier releases, which `CONCLAVE=PATH` can name."""
BEFORE_NEW_CLUSTER = re.compile(r"^conclave ls; .*; for a new, empty cluster: ")
MANUAL = re.compile(r"free |mount ")
"""Each scenario frees its disk or mounts its volume before it follows a hint."""
ASKS = re.compile(r"conclave (recover|snapshot restore|rm|down .*--wipe)\b(?!.*--yes)")
READ_ONLY = re.compile(r"cat |conclave (status|health|diagnose|logs|doctor|ls|events|wait)\b")


def hint_in(output: str) -> str:
    """The first hint in a command's output; "" = none."""
    found = HINT.search(output)
    return found[1] if found else ""


def local_hint_in(output: str) -> str:
    """As `hint_in`, for a user whose cluster is local. If it is unknown, they have deleted it."""
    return BEFORE_NEW_CLUSTER.sub("", hint_in(output))


def commands_of(hint: str, failed: str) -> list[str]:
    """The commands of a hint's first alternative. `failed` is the command that has printed it.

    The user confirms each question, and has one backup for the placeholder FILE.
    """
    commands = []
    for part in ALTERNATIVE.split(EXPLANATION.sub("", hint))[0].split(", then "):
        if again := AGAIN.match(part):
            commands.append(failed + (again[1] or ""))
        elif part.startswith(("conclave ", "rm ", "mv ", "ls ", "df ")):
            commands.append(part.replace("FILE", "backup.db") + " --yes" * bool(ASKS.match(part)))
        elif part.startswith("see /"):
            commands.append(part.replace("see", "cat", 1))
        elif part.startswith("etcdctl "):
            commands.append(f'(eval "$(conclave env)"; {part})')
        elif not MANUAL.match(part):
            raise Violation(f"a hint is not a command: {hint}")
    return commands


def leading_commands_of(hint: str, failed: str) -> list[str]:
    """The commands of conclave with which a hint begins.

    For an external etcd, the rest is work on other machines, or depends on such work.
    """
    parts = ALTERNATIVE.split(EXPLANATION.sub("", hint))[0].split(", then ")
    leading = takewhile(lambda part: part.startswith("conclave "), parts)
    return [command for part in leading for command in commands_of(part, failed)]
