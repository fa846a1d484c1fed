"""Checks a recorded history from the command line.

    python -m conclave.tools.check ops.jsonl.gz [--expiry-grace-ms 2000]

Exit codes: 0 all checks passed, 1 a check found a violation, 2 a check could not decide, 3 the file
is no valid history.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from typing import Final

from conclave.tools.check.errors import HistoryInvalid
from conclave.tools.check.lines import load_history
from conclave.tools.check.suite import Bounds, check_history, result_of
from conclave.tools.check.verdict import Result, describe_verdict

_EXIT_CODES: Final = {Result.OK: 0, Result.VIOLATED: 1, Result.UNKNOWN: 2}
_EXIT_INVALID: Final = 3
_NS_PER_MS: Final = 1_000_000


def main(arguments: Sequence[str] | None = None) -> int:
    """Print the verdicts, and return the exit code."""
    options = _parse(arguments)
    grace_ms: int | None = options.expiry_grace_ms
    bounds = Bounds(expiry_grace_ns=None if grace_ms is None else grace_ms * _NS_PER_MS)
    try:
        history = load_history(options.file)
    except (HistoryInvalid, OSError) as error:
        print(f"{options.file}: {error}", file=sys.stderr)
        return _EXIT_INVALID
    verdicts = check_history(history, bounds)
    for verdict in verdicts:
        print(describe_verdict(verdict))
    return _EXIT_CODES[result_of(verdicts)]


def _parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m conclave.tools.check",
        description="check a recorded history for consistency",
    )
    parser.add_argument("file", help="history file: JSON lines, optionally gzip-compressed")
    parser.add_argument("--expiry-grace-ms", type=int, help="how long a lease may outlive its TTL")
    return parser.parse_args(arguments)


if __name__ == "__main__":
    sys.exit(main())
