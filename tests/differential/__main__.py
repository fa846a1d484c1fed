"""Sends random requests to a real etcd and to conclave, and compares the answers. `make
differential` runs it.

    make differential [ETCD=PATH] [OPS=100000] [SEED=1] [AGAINST=cluster|proxy|member]
    make differential-record ETCD=PATH

ETCD is any etcd since 3.5; by default, that of the other tests.

Every answer must be equal, field by field, and every watcher be told the same, in the same order.

    generator    draws episodes              step       what is asked, the same for all servers
    episode      runs one at all sides       side       one server: asks and takes answers
    observer     its watch streams           numbering  revisions and leases as a server counts them
    shrink       the shortest failing run    recording  transcripts of etcd, kept in a file
    traced       a cluster behind its proxy

What is drawn is a function of the seed. A difference ends the run and is told in the fewest steps
that were found.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path

from conclave.node.proto import rpc
from tests.differential.campaign import campaign
from tests.differential.recording import record
from tests.differential.side import Side
from tests.differential.traced import traced_endpoints, traced_verbs
from tests.support.api_member import ApiMember, ServedMember
from tests.support.etcd_choice import name_etcd
from tests.support.etcd_process import running_etcd
from tests.support.live_cluster import running_cluster

STATUS = rpc.StatusResponse


def main(arguments: list[str] | None = None) -> int:
    """Do what the command line says; returns the exit code."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.differential",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--operations", type=int, default=10_000, help="how many to compare")
    parser.add_argument("--seed", type=int, default=1, help="of the first episode")
    parser.add_argument(
        "--against",
        choices=("cluster", "proxy", "member"),
        default="cluster",
        help="three real nodes, the same with a trace, or one without consensus in this process",
    )
    parser.add_argument("--etcd", default="", metavar="PATH", help="the etcd to compare with")
    parser.add_argument(
        "--record", action="store_true", help="write etcd's answers for the tests; compare nothing"
    )
    options = parser.parse_args(arguments)
    name_etcd()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        etcd = stack.enter_context(running_etcd(directory / "etcd", binary=options.etcd))
        version = etcd.call("/etcdserverpb.Maintenance/Status", rpc.StatusRequest(), STATUS)
        model = stack.enter_context(closing(Side("etcd", [etcd.address])))
        if options.record:
            tell(f"recorded {record(model)}")
            return 0
        tell(f"compared with etcd {getattr(version, 'version', version)}")
        if options.against == "member":
            endpoints = [stack.enter_context(ServedMember(ApiMember())).address]
        else:
            cluster = stack.enter_context(running_cluster(directory / "conclave", "differential"))
            endpoints = (
                traced_endpoints(cluster) if options.against == "proxy" else cluster.endpoints
            )
        sides = [model, stack.enter_context(closing(Side("conclave", endpoints)))]
        try:
            experience = campaign(sides, options.operations, options.seed, tell)
            if options.against == "proxy":
                tell(f"in the trace: {dict(traced_verbs(cluster).most_common())}")
        except AssertionError as error:
            tell(str(error))
            return 1
        tell(experience.table())
        return 0


def tell(line: str) -> None:
    """Print one line at once."""
    print(line, flush=True)  # noqa: T201


if __name__ == "__main__":
    sys.exit(main())
