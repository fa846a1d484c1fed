"""Add a thin program to the running cluster, as the service `app`.

python tests/support/thin/add.py PROGRAM [OPTION…]

The options go to `conclave service add`.
"""

import os
import shlex
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
WORKER = ROOT / ".cache" / "thin" / "clientv3_worker"
URL = "http://127.0.0.1:{port}"

COMMON = ("--ready", f"{URL}/", "--ready-timeout", "50s")
COMMON += ("--every", "250ms", "--probe-timeout", "5s")
LEADS = ("--replicas", "2", "--leads", f"{URL}/leader")
FRESH = ("--fresh", f"cache/canary={URL}/cache")
WRITES = ("--writes-put", f"curl -sSf {URL}/put/{{id}}", "--writes-list", f"curl -sSf {URL}/ids")


def run_option(*words: str | Path) -> tuple[str, str]:
    return "--run", shlex.join(map(str, words))


PROGRAMS = {
    "etcd3": (
        *run_option("node", HERE / "etcd3_election.js"),
        *("--env", f"NODE_PATH={ROOT / 'node_modules'}"),
        *LEADS,
    ),
    "stm": (
        *run_option("node", HERE / "etcd3_stm.js"),
        *("--env", f"NODE_PATH={ROOT / 'node_modules'}"),
        *WRITES,
    ),
    "clientv3": (*run_option(WORKER), *LEADS, *FRESH, *WRITES),
    "tooz": (*run_option(sys.executable, HERE / "tooz_lock.py"), *LEADS),
    "aetcd": (
        *run_option(sys.executable, HERE / "aetcd_cache.py"),
        *("--probe", f"{URL}/read"),
        *FRESH,
    ),
}


def build_worker() -> None:
    variables = os.environ | {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode"}
    command = ["go", "build", "-o", str(WORKER), str(HERE / "clientv3_worker.go")]
    subprocess.run(command, env=variables, check=True)


def main(program: str = "", *options: str) -> None:
    if program not in PROGRAMS:
        sys.exit(f"Name one of these programs: {', '.join(PROGRAMS)}.")
    if program == "clientv3":
        build_worker()
    command = ["conclave", "service", "add", "app", *COMMON, *PROGRAMS[program], *options]
    os.execvp(command[0], command)


if __name__ == "__main__":
    main(*sys.argv[1:])
