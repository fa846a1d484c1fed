"""The loss of a cluster's host, and the state that has to come back."""

import shutil
from contextlib import suppress

import psutil

from conclave.node.client.ranges import paged


def everything(client, revision=0):
    """All keys, with their values, revisions, versions and leases."""
    revision = revision or client.linearizable_header().revision  # a status may be behind
    return list(paged(client.page, b"\0", b"\0", revision))


def lose_host(home, keep_as=None):
    """Kill all processes of a home's cluster at one moment, and delete or move its data."""
    supervisor = psutil.Process(home.client().status()["supervisor"]["pid"])
    processes = [supervisor, *supervisor.children(recursive=True)]
    for signal in (psutil.Process.suspend, psutil.Process.kill):
        for each in processes:
            with suppress(psutil.NoSuchProcess):
                signal(each)
    psutil.wait_procs(processes, timeout=5)
    data = home.environment["XDG_DATA_HOME"]
    if keep_as:
        shutil.move(data, keep_as)
    else:
        shutil.rmtree(data)
