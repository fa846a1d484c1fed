"""A local etcd-compatible Raft cluster: launch it, break it, script it.

    from conclave import Cluster

    with Cluster.up(3, ephemeral=True) as cluster:
        cluster.leader.kill()
        cluster.wait_leader(timeout=5)

A name is loaded on its first use, because every node and every command imports this package.
"""

TYPE_CHECKING = False  # typing has it too, and costs each start of Python its import
if TYPE_CHECKING:
    from conclave.cluster.model.errors import BadRequest as BadRequest
    from conclave.cluster.model.errors import ClusterError as ClusterError
    from conclave.cluster.model.errors import Conflict as Conflict
    from conclave.cluster.model.errors import Degraded as Degraded
    from conclave.cluster.model.errors import Forbidden as Forbidden
    from conclave.cluster.model.errors import Held as Held
    from conclave.cluster.model.errors import Inconsistent as Inconsistent
    from conclave.cluster.model.errors import NoSuchNode as NoSuchNode
    from conclave.cluster.model.errors import NotExact as NotExact
    from conclave.cluster.model.errors import NotReady as NotReady
    from conclave.cluster.model.errors import NotRunning as NotRunning
    from conclave.cluster.model.errors import OutcomeUnknown as OutcomeUnknown
    from conclave.cluster.model.errors import PartlyDone as PartlyDone
    from conclave.cluster.model.errors import PortHeld as PortHeld
    from conclave.cluster.model.errors import StartFailed as StartFailed
    from conclave.cluster.model.errors import Stopping as Stopping
    from conclave.cluster.model.errors import WaitTimeout as WaitTimeout
    from conclave.cluster.settings.config import ClusterConfig as ClusterConfig
    from conclave.cluster.settings.tls import ClusterTls as ClusterTls
    from conclave.tools.api.async_cluster import AsyncCluster as AsyncCluster
    from conclave.tools.api.cluster import Cluster as Cluster
    from conclave.tools.api.cluster import recover as recover
    from conclave.tools.drill.errors import NoLoad as NoLoad
    from conclave.tools.drill.errors import NotSteady as NotSteady
    from conclave.tools.drill.load import DrillCluster as DrillCluster
    from conclave.tools.drill.run.script import drill as drill
    from conclave.tools.scenario.errors import BadDrill as BadDrill
    from conclave.tools.scenario.errors import StepFailed as StepFailed

_MODULES = {
    "conclave.tools.api.cluster": "Cluster recover",
    "conclave.tools.api.async_cluster": "AsyncCluster",
    "conclave.cluster.settings.config": "ClusterConfig",
    "conclave.cluster.model.errors": (
        "BadRequest ClusterError Conflict Degraded Forbidden Held Inconsistent NoSuchNode NotExact "
        "NotReady NotRunning OutcomeUnknown PartlyDone PortHeld StartFailed Stopping WaitTimeout"
    ),
    "conclave.cluster.settings.tls": "ClusterTls",
    "conclave.tools.drill.errors": "NoLoad NotSteady",
    "conclave.tools.scenario.errors": "BadDrill StepFailed",
    "conclave.tools.drill.load": "DrillCluster",
    "conclave.tools.drill.run.script": "drill",
}
_HOME = {name: module for module, names in _MODULES.items() for name in names.split()}


def __getattr__(name: str) -> object:
    if name not in _HOME:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from importlib import import_module

    value: object = getattr(import_module(_HOME[name]), name)
    return value


def __dir__() -> list[str]:
    return sorted({*globals(), *_HOME})
