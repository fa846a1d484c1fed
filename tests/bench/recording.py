"""Measures what the recording of changes costs, and how fast they are replayed.

    python -m tests.bench.recording [--pairs 9] [--changes 1000000] [--seconds 140] [--etcd PATH]

The cost is the rate of `conclave bench put` with a schedule, divided by that without one, in
alternating pairs on one cluster. Then that load writes the changes, and two commands replay them.

The bytes that the recorder writes are from /proc/PID/io, and are divided by those that stay in the
directory. `wchar` has the files, the bookmark, and the reports in the pipe to the supervisor. Only
the main thread writes to that pipe. `write_bytes` counts whole pages.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import tempfile
import time
from itertools import product
from pathlib import Path
from statistics import median

from conclave.cluster.settings.backups import age_library
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.support.conclave_process import ConclaveHome
from tests.support.polling import until

CLIENTS = (1, 100)
RATES = (2, 500)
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


def recorder_of(home: ConclaveHome) -> Path:
    """The directory in /proc of the supervisor's only worker."""
    pid = home.client().status()["supervisor"]["pid"]

    def workers(parent: str) -> list[Path]:
        children = Path(f"/proc/{parent}/task/{parent}/children").read_text().split()
        found = [Path("/proc", each) for each in children]
        own = [each for each in found if (each / "comm").read_text() == "conclave-worker\n"]
        return own + [each for child in children for each in workers(child)]

    until(lambda: len(workers(str(pid))) == 1, "the end of the snapshot")
    return workers(str(pid))[0]


def written(recorder: Path) -> dict[str, int]:
    def counters(task: Path) -> dict[str, int]:
        lines = (task / "io").read_text().splitlines()
        return {name: int(value) for name, value in (each.split(": ") for each in lines)}

    total, main = counters(recorder), counters(recorder / "task" / recorder.name)
    return {
        "wchar": total["wchar"],
        "without the pipe": total["wchar"] - main["wchar"],
        "write_bytes": total["write_bytes"],
    }


def write_for(home: ConclaveHome, seconds: int, rate: int) -> None:
    """Put small values, spread evenly."""
    with EtcdClient(home.client().status()["endpoints"]) as client:
        began_s, number = time.monotonic(), 0
        while (passed_s := time.monotonic() - began_s) < seconds:
            time.sleep(max(0.0, number / rate - passed_s))
            client.put(rpc.PutRequest(key=b"key/%d" % number, value=os.urandom(16).hex().encode()))
            number += 1


def print_written(home: ConclaveHome, seconds: int, rate: int, *, is_encrypted: bool) -> None:
    client, directory = home.client(), home.directory / f"written-{rate}-{is_encrypted}"
    key = str(age_library().x25519.Identity.generate().to_public()) if is_encrypted else ""
    client.reconfigure({**SCHEDULE, "backup_to": str(directory), "backup_encrypt_to": key})
    until(lambda: client.call("snapshot.flush")["saved"])
    before = written(recorder := recorder_of(home))
    write_for(home, seconds, rate)
    until(lambda: client.call("snapshot.flush")["saved"])
    after = written(recorder)
    sizes = [each.stat().st_size for each in directory.glob("changes/*/*.gz*")]
    ratios = (f"{name} {(after[name] - before[name]) / sum(sizes):.1f}" for name in after)
    print(
        f"up to {rate} puts/s, {'encrypted' if is_encrypted else 'plain'}: "
        f"{sum(sizes)} bytes in {len(sizes)} files; {', '.join(ratios)}",
        flush=True,
    )
    client.reconfigure({"backup_encrypt_to": ""})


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
    parser.add_argument("--seconds", type=int, default=140, help="for each count of bytes")
    parser.add_argument("--etcd", type=os.path.abspath, help="use --engine etcd")
    options = parser.parse_args()
    engine = ("--engine", "etcd", "--etcd", options.etcd, "--share") if options.etcd else ()
    with tempfile.TemporaryDirectory() as directory:
        home = ConclaveHome(Path(directory))
        try:
            home.done("up", "--ports", "auto", *engine)
            if options.pairs:
                print_cost(home, options.pairs)
            for rate, is_encrypted in product(RATES, (False, True)) if options.seconds else ():
                print_written(home, options.seconds, rate, is_encrypted=is_encrypted)
            if options.changes:
                print_replay(home, options.changes)
        finally:
            home.close()


if __name__ == "__main__":
    main()
