"""Chooses the cluster of a command, and connects to it.

That is `-c NAME` or CONCLAVE_CLUSTER, else the only running cluster, else `default`. If several
clusters run and none is `default`, the command fails: `kill` must not guess. A target (an etcd that
others run, which a drill controls) is chosen only by its name.
"""

from __future__ import annotations

from collections.abc import Sequence

from conclave.cluster.client.client import ClusterClient, KnownCluster, known_clusters
from conclave.cluster.directories.known_clusters import is_target
from conclave.cluster.host.stack_trace import log_excerpt
from conclave.cluster.model.errors import ClusterError, NotRunning, Unreachable
from conclave.cluster.model.names import NAME
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session

DEFAULT = "default"
LOG_LINES_SHOWN = 8


def chosen_name(session: Session) -> str:
    """The name of the chosen cluster.

    Raises:
        Failure: the name is malformed, or there are several clusters to choose from.
    """
    if session.cluster is not None:
        return checked_name(session.cluster)
    return sole_running(known_clusters())


def created_name(session: Session) -> str:
    """The cluster to create: `-c NAME`, else `default`, also while another cluster runs.

    Raises:
        Failure: the name is malformed.
    """
    return checked_name(DEFAULT if session.cluster is None else session.cluster)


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
            hint="conclave ls",
        )
    return name


def sole_running(known: Sequence[KnownCluster]) -> str:
    """The cluster of a command without `-c`."""
    running = [each.name for each in known if each.state == "running" and not is_target(each)]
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


def connect(session: Session) -> ClusterClient:
    """A client of the chosen cluster. It connects on its first call."""
    return ClusterClient(chosen_name(session))


def failure_from(error: ClusterError, session: Session) -> Failure:
    """An error of the supervisor as a failure of the command."""
    name = session.cluster
    option = f" -c {name}" if name else ""
    if isinstance(error, NotRunning) and not isinstance(error, Unreachable):
        return Failure(
            f"cluster {name or DEFAULT!r} is not running",
            code=Exit.NOT_RUNNING,
            cause=error.message,
            hint=f"conclave up{option}, conclave ls",
            data=error.data,
        )
    return Failure(
        error.message,
        code=Exit(error.exit_code),
        cause=cause_of(error),
        hint=error.hint,
        data=error.data,
    )


def cause_of(error: ClusterError) -> str:
    """The cause that an error of the supervisor contains: a text, or the end of a log."""
    log = error.data.get("log")
    if isinstance(log, list) and log:
        return "\n".join(["last log lines:", *log_excerpt([*map(str, log)], LOG_LINES_SHOWN)])
    return str(error.data.get("cause", ""))
