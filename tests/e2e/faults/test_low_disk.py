"""Maintenance on a disk with little room takes no node down. The disk is a small tmpfs."""

import json
import re
import subprocess
import sys

import pytest

from tests.support.conclave_process import ConclaveHome
from tests.support.ports import free_block

pytestmark = pytest.mark.e2e
UNSHARE = ["unshare", "--user", "--map-root-user", "--mount"]
SCRIPT = """
import json, os, shutil, subprocess, sys
from conclave import Cluster, ClusterError

engine, port = sys.argv[1:]
os.makedirs("disk")
subprocess.check_call("mount -t tmpfs -o size=1g none disk", shell=True)
settings = {"engine": engine, "directory": os.path.abspath("disk/data"), "port_base": int(port)}
with Cluster.up(2, ready_timeout=120, **settings) as cluster:
    for number in range(12):
        cluster.kv.put(f"k{number}", os.urandom(1 << 20))
    cluster.save_snapshot("elsewhere.db")
    cluster.save_snapshot("elsewhere.gz", compress=True)
    used = shutil.disk_usage("disk").used
    subprocess.check_call(f"mount -o remount,size={used + (10 << 20)} disk", shell=True)
    tasks = {
        "save elsewhere": lambda: cluster.save_snapshot("elsewhere.db"),
        "save": lambda: cluster.save_snapshot("disk/backup.db"),
        "restore": lambda: cluster.restore_snapshot("elsewhere.db"),
        "restore gzip": lambda: cluster.restore_snapshot("elsewhere.gz"),
        "add": cluster.add,
        "replace": lambda: cluster.replace("n2"),
    }
    if engine == "etcd":
        tasks["defrag"] = lambda: cluster.defrag("all")
    else:
        tasks |= {"save a state": lambda: cluster.save("state"), "compact": cluster.compact}
    errors = {}
    for name, task in tasks.items():
        try:
            task()
        except ClusterError as error:
            errors[name] = [error.message, error.hint]
        cluster.kv.put("after", name)
    starts = [event["node"] for event in cluster.events() if event["type"] == "node.starting"]
    print(json.dumps([errors, sorted(starts), cluster.health()["state"], os.listdir("disk")]))
"""


@pytest.mark.first_in_ci
@pytest.mark.parametrize("engine", ["conclave", "etcd"])
def test_work_that_does_not_fit_is_refused(tmp_path, engine):
    if subprocess.run([*UNSHARE, "true"], capture_output=True).returncode:
        pytest.skip("needs user namespaces")
    home = ConclaveHome(tmp_path)
    command = [*UNSHARE, sys.executable, "-c", SCRIPT, engine, str(free_block(2))]
    try:
        output = subprocess.check_output(command, cwd=tmp_path, env=home.environment, timeout=300)
    finally:
        home.close()

    errors, starts, health, files = json.loads(output)
    own = "defrag" if engine == "etcd" else "save a state"
    assert errors.keys() == {"save", "restore", "restore gzip", "add", "replace", own}
    for message, hint in errors.values():
        assert "not enough space" in message
        assert hint.startswith("free ")
    assert (starts, health, files) == (["n1", "n2"], "healthy", ["data"])
    if engine == "etcd":
        # The follower goes first, and either node can be the leader.
        message = errors["defrag"][0]
        assert re.match(r"(n\d): .*; n\d: skipped, because it has failed on \1$", message)
