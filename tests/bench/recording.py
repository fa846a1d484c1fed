"""Measures what the recording of changes costs, and how fast they are replayed.

    python -m tests.bench.recording [--pairs 9] [--changes 1000000] [--etcd PATH]

The cost is the rate of `conclave bench put` with a schedule, divided by that without one, in
alternating pairs on one cluster. Then that load writes the changes, and two commands replay them.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import tempfile
import time
from pathlib import Path
from statistics import median

from tests.support.conclave_process import ConclaveHome
from tests.support.polling import until

CLIENTS = (1, 100)
SCHEDULE = {"backup_every_ms": 86_400_000, "backup_keep": 1}


def put_rate(home: ConclaveHome, clients: int, *, is_recorded: bool) -> float:
    client, directory = home.client(), str(home.directory / "backups")
    client.reconfigure(
        {**SCHEDULE, "backup_to": directory} if is_recorded else {"backup_every_ms": 0}
    )
    home.done("compact")
    if is_recorded:
        until(lambda: client.call("snapshot.flush")["saved"])
    load = ("--clients", str(clients), "--key-space", "1000", "--total", "0", "--for", "2s")
    return float(home.document("bench", "put", *load)["rate"])


def print_cost(home: ConclaveHome, pairs: int) -> None:
    for clients in CLIENTS:
        ratios = []
        for pair in range(pairs):
            order = (False, True) if pair % 2 else (True, False)
            rates = {each: put_rate(home, clients, is_recorded=each) for each in order}
            ratios.append(rates[True] / rates[False])
        print(
            f"{clients} clients, {rates[False]:.0f} puts/s: ratio {median(ratios):.2f}, "
            f"{min(ratios):.2f} to {max(ratios):.2f}",
            flush=True,
        )


def timed(home: ConclaveHome, *words: str) -> str:
    """The time of a command, and its peak memory."""
    began_s = time.monotonic()
    command = subprocess.Popen(
        home.command(*words), env=home.environment, cwd=home.directory, stdout=subprocess.DEVNULL
    )
    _, status, usage = os.wait4(command.pid, 0)
    assert status == 0, words
    return f"{time.monotonic() - began_s:.1f} s, {usage.ru_maxrss / 1024:.0f} MiB"


def print_replay(home: ConclaveHome, changes: int) -> None:
    client = home.client()
    client.reconfigure({**SCHEDULE, "backup_to": str(home.directory / "replayed")})
    until(lambda: client.call("snapshot.flush")["saved"])
    load = ("--clients", "1000", "--total", str(changes))
    print(f"{changes} puts:", timed(home, "bench", "put", *load).partition(",")[0], flush=True)
    print("snapshot save --from:", timed(home, "snapshot", "save", "state.db", "--from", "latest"))
    print("snapshot restore:", timed(home, "snapshot", "restore", "latest", "--yes"), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pairs", type=int, default=9)
    parser.add_argument("--changes", type=int, default=1_000_000)
    parser.add_argument("--etcd", type=os.path.abspath, help="use --engine etcd")
    options = parser.parse_args()
    engine = ("--engine", "etcd", "--etcd", options.etcd, "--share") if options.etcd else ()
    with tempfile.TemporaryDirectory() as directory:
        home = ConclaveHome(Path(directory))
        try:
            home.done("up", "--ports", "auto", *engine)
            if options.pairs:
                print_cost(home, options.pairs)
            if options.changes:
                print_replay(home, options.changes)
        finally:
            home.close()


if __name__ == "__main__":
    main()
