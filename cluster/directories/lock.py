"""Takes the lock of a cluster's data directory or runtime directory."""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path

from conclave.cluster.host.accounts import check_may_write
from conclave.cluster.model.errors import Held
from conclave.cluster.model.hints import command, either
from conclave.transport.claim import Claim, Claimed

CLAIM_POLLS = 5
CLAIM_PAUSE_S = 0.01


def check_may_change(directory: Path) -> None:
    """Raise `Conflict` if root would change the directory of another account's cluster."""
    try:
        check_may_write(directory)
    except PermissionError as error:
        from conclave.cluster.host.refusal import refusal  # most commands end without it

        raise refusal(error, directory) from None


def claim(path: Path, directory: Path) -> Claim:
    """Lock a file.

    `holder` (`conclave ls`, shell completion) shares the lock for a moment. That must not look like
    another supervisor, so this tries several times.

    Raises:
        Held: another process has the lock.
        Conflict: as `check_may_change`.
    """
    check_may_change(directory)
    for _ in range(CLAIM_POLLS - 1):
        with suppress(Claimed):
            return Claim(str(path))
        time.sleep(CLAIM_PAUSE_S)
    try:
        return Claim(str(path))
    except Claimed as error:
        pid = int(error.holder) if error.holder.isdigit() else None
        raise Held(
            f"{directory} is in use by supervisor {pid or 'unknown'}",
            hint=either(command("status"), "use another name (-c)", command("up", data="DIR")),
            data={"directory": str(directory), "pid": pid},
        ) from error
