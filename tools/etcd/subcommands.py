"""The words that may follow `conclave-etcd` instead of flags: its own command, and those of etcd.

Source: etcd server/etcdmain/main.go.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence

MISSING = {
    "gateway": "give clients the URLs of all members, or run etcd's own `etcd gateway start`",
    "grpc-proxy": "connect clients to the members, or run etcd's own `etcd grpc-proxy start`",
}
"""What to use instead. Both are clients of the members, so etcd's own work with conclave."""
SUBCOMMANDS = ("convert", *MISSING)


def run_subcommand(name: str, arguments: Sequence[str]) -> int:
    """Run one of `SUBCOMMANDS`, and return the exit code."""
    if name in MISSING:
        sys.stderr.write(
            f"error: conclave-etcd does not support the subcommand {name}\n"
            f"hint: {MISSING[name]}, which works with conclave's members\n"
        )
        return 1
    from conclave.tools.etcd.procedures import convert  # loads LevelDB

    return convert.main(arguments)
