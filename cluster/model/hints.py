"""Quotes the commands of a hint, and adapts them to their cluster, so that they do no harm. Pure.

Without `-c`, `conclave up` starts the cluster `default`, and other commands may reach it.
`conclave down` deletes the data of an ephemeral cluster.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable

AS_ROOT = "run the command again with --user root"
"""The hint if a real etcd refuses a request of the supervisor."""
NOSPACE = "the NOSPACE alarm is active: puts fail because a database has reached its quota"
DEFRAG = "conclave defrag running"
"""`defrag all` fails for a node that is down."""
FREE_SPACE = "conclave repair"
"""For a full database whose contents are unknown. It measures them before it discards history."""
FREE_SPACE_HINT = f"{FREE_SPACE}  # frees the space of old revisions, and keeps current values"
LARGER_QUOTA = "conclave up --rolling --quota-backend-bytes SIZE"
VERBS = (
    "up|down|rm|start|stop|restart|resume|heal|add|promote|remove|replace|recover|wait|status"
    "|compact|defrag|alarm disarm|snapshot save FILE|snapshot restore (?:FILE|/[^\\s,;]+)"
    "|kill|logs|repair|health|diagnose|kube up|kube down"
)
ARGUMENT = (
    r"n\d+|all|down|paused|running|healthy|leader|followers|learners|supervisor"
    r"|\d\w*|-[nf]|--[a-z-]+(?: (?:[A-Z]+|etcd|root))?"
)
COMMAND = rf"\bconclave (?:{VERBS})(?: (?:{ARGUMENT}))*(?=[,;]|$| first| or | && |  # | · |\x1b)"
"""A whole command that acts on the chosen cluster, and has no `-c`."""
AGAIN = (
    r"(?P<advice>run the (?:same )?command again|rerun th(?:e|is) command)(?! with -c)(?: with)?"
)
"""Such as `run the command again with --user root`."""


def for_cluster(
    cluster: str, hint: str, *, is_ephemeral: bool = False, others_run: bool = False
) -> str:
    """Add `-c` to each such command, and a backup before an ephemeral cluster is stopped.

    `default` is named only if `others_run`, because a command would choose one of those.
    """
    # With `rm` or `stop` beside it, `down` is what the user has asked for.
    if is_ephemeral and "conclave down" in hint and not re.search(r"conclave (rm|stop)\b", hint):
        hint = hint.replace("conclave down", "conclave snapshot save FILE, then conclave down", 1)
        hint += "; down deletes an ephemeral cluster's data, so add --from-snapshot FILE to up"
    if cluster == "default" and not others_run:
        return hint
    return re.sub(COMMAND, lambda found: f"{found[0]} -c {cluster}", hint)


def for_repetition(cluster: str, hint: str) -> str:
    """Add `-c` to the advice to repeat a command that has chosen its cluster by itself."""
    return re.sub(AGAIN, f"\\g<advice> with -c {cluster}", hint)


def free_connections_hint(node: str, port: int) -> str:
    """The hint for a node at its limit of client connections."""
    return f"conclave restart {node}  # closes them; `ss -tnp dport = :{port}` shows their programs"


def joined(words: Iterable[str]) -> str:
    """A command line for a POSIX shell, in printable characters."""
    return " ".join(map(quoted, words))


def quoted(word: str) -> str:
    """A word for a shell. Unprintable bytes need the quoting of POSIX.1-2024, as in `$'\\377'`.

    Commands in a word are escaped too, because the adaptation of hints would change them.
    """
    if word.isprintable() and not any(part in word for part in ("##", "::", "conclave ")):
        return shlex.quote(word)
    content = word.encode(errors="surrogateescape")
    plain = (chr(b) if 32 < b < 127 and b not in b"\\'#:" else f"\\{b:03o}" for b in content)
    return f"$'{''.join(plain)}'"
