"""Chooses the cluster of a command, and connects to it.

That is `-c NAME` or CONCLAVE_CLUSTER, else the only running cluster, else `default`. If several
clusters run and none is `default`, the command fails: `kill` must not guess. An external etcd,
whether connected or the target of a drill, is chosen only by its name.

A cluster other than `default` that was not named is a *guess*. A wipe sets its data aside. If a
stopped `default` exists, the user may have meant that one. The command then names its guess, and
does not choose the temporary cluster of another program.

A command that writes, deletes or compacts fails if the user may have meant another cluster: a
stopped `default`, or the one of ETCDCTL_ENDPOINTS.
"""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

from conclave.cluster.client.client import ClusterClient, KnownCluster, known_clusters
from conclave.cluster.directories.known_clusters import (
    is_temporary,
    recorded_directory,
    stored_capabilities,
)
from conclave.cluster.model.hints import command
from conclave.cluster.model.names import NAME
from conclave.cluster.model.node_choice import is_electing
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session

if TYPE_CHECKING:
    from conclave.cluster.model.document import StatusDocument

DEFAULT = "default"
POLL_S = 0.05


def chosen_name(session: Session, *, writes: bool = False, wipes: bool = False) -> str:
    """The name of the chosen cluster. A command that `wipes` never guesses a temporary one.

    Args:
        writes: the command changes keys or their history, as a wipe does too.

    Raises:
        Failure: the name is malformed, or there are several clusters to choose from.
    """
    if session.cluster is not None:
        session.chosen = checked_name(session.cluster)
    elif not session.is_implied:  # the choice stays, even if that cluster stops
        known = known_clusters()
        name = sole_running(known, wipes=wipes)
        if writes or wipes:
            check_only_candidate(name, known)
        session.chosen, session.is_implied = name, True
        if is_guess(session) and has_stopped_default(known):
            session.name_guess(
                f"using cluster {session.chosen}, the only one that runs; {DEFAULT} is stopped, "
                f"and needs -c {DEFAULT}"
            )
    elif writes or wipes:
        check_only_candidate(session.chosen, known_clusters())
    return session.chosen


def check_only_candidate(name: str, known: Sequence[KnownCluster]) -> None:
    """Check that the user cannot have meant another cluster.

    Raises:
        Failure: with exit code 2.
    """
    chosen = next((each for each in known if each.name == name), None)
    endpoints = os.environ.get("ETCDCTL_ENDPOINTS", "")
    if name != DEFAULT and has_stopped_default(known):
        cause = f"{name} is the only cluster that runs, but {DEFAULT} exists too"
        hint, candidates = f"add -c {name} or -c {DEFAULT}", [name, DEFAULT]
    elif chosen and endpoints and not leads_to(endpoints, chosen):
        cause = f"ETCDCTL_ENDPOINTS is {endpoints}, which is not the cluster {name}"
        hint, candidates = f"add -c {name}, or name the cluster of that variable", [name]
    else:
        return
    raise Failure(
        "this command changes data, and it is unclear which cluster you mean",
        code=Exit.USAGE,
        cause=cause,
        hint=hint,
        data={"candidates": candidates},
    )


def leads_to(endpoints: str, known: KnownCluster) -> bool:
    """Whether one of these endpoints is a client port of a cluster, which may be stopped."""
    from conclave.cluster.directories.own_endpoints import is_own_endpoint  # rarely needed

    return any(is_own_endpoint(each, known.directory) for each in endpoints.split(","))


def is_guess(session: Session) -> bool:
    """Whether the cluster was chosen only because it runs."""
    return session.is_implied and session.chosen != DEFAULT


def has_stopped_default(known: Sequence[KnownCluster]) -> bool:
    """Whether `default` exists and does not run. Its volume may be missing."""
    states = {each.name: each.state for each in known}
    if DEFAULT in states:
        return states[DEFAULT] != "running"
    return recorded_directory(DEFAULT) is not None


def created_name(session: Session) -> str:
    """The cluster to create: `-c NAME`, else `default`, also while another cluster runs.

    Raises:
        Failure: the name is malformed.
    """
    session.chosen = checked_name(DEFAULT if session.cluster is None else session.cluster)
    return session.chosen


def checked_name(name: str) -> str:
    """Check the name of a cluster, which is also a file name.

    Raises:
        Failure: with exit code 2.
    """
    if not NAME.fullmatch(name):
        raise Failure(
            f"{name!r} is not a valid cluster name",
            code=Exit.USAGE,
            cause="names must be at most 32 characters (a-z 0-9 - _) and start with a letter or "
            "digit",
            hint=command("ls"),
        )
    return name


def sole_running(known: Sequence[KnownCluster], *, wipes: bool = False) -> str:
    """The cluster of a command without `-c`."""
    running = [
        each.name
        for each in known
        if each.state == "running" and stored_capabilities(each).runs_members
    ]
    if running and (wipes or has_stopped_default(known)):
        temporary = {each.name for each in known if each.name in running and is_temporary(each)}
        if temporary.issuperset(running):
            return DEFAULT
        running.sort(key=temporary.__contains__)  # the hint names the first
    if len(running) == 1:
        return running[0]
    if running and DEFAULT not in running:
        raise Failure(
            "multiple clusters are running; specify one",
            code=Exit.USAGE,
            cause=f"running: {', '.join(running)}",
            hint=f"-c {running[0]}, or export CONCLAVE_CLUSTER={running[0]}",
            data={"candidates": running},
        )
    return DEFAULT


def connect(session: Session, *, writes: bool = False) -> ClusterClient:
    """A client of the chosen cluster, as for `chosen_name`. It connects on its first call."""
    client = ClusterClient(chosen_name(session, writes=writes))
    client.call_login = session.call_login
    return client


def status_after_election(session: Session, timeout_s: float) -> StatusDocument:
    """The status of the chosen cluster after an election that is under way, or at the timeout."""
    client, end_s = connect(session), time.monotonic() + timeout_s
    while is_electing(status := client.status()) and time.monotonic() < end_s:
        time.sleep(POLL_S)
    return status
