"""The words of etcdctl, docker, systemctl, journalctl and kubectl, and their counterparts here.

They are not aliases. `suggestion` uses them to print the right command after a usage error.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

COMMANDS: Final[Mapping[str, str]] = {
    "up": "create, cluster start",
    "up --from-snapshot FILE": "snapshot restore --data-dir",
    "down": "shutdown, halt, poweroff, cluster stop",
    "down --wipe": "destroy",
    "ls": "list, clusters",
    "status": "status, ps, info, show, describe, cluster-info, list-units, nodes, members, "
    "get nodes, endpoint, member list, member ls, node list, node ls, container ls, "
    "stats --no-stream, health --watch",
    "status --json": "inspect",
    "health": "health, endpoint health, is-active, is-failed, is-system-running, ping",
    "wait healthy": "health --wait",
    "wait ready": "status --wait, rollout status",
    "env": "port, endpoints, show-environment",
    "start {all}": "start, service start",
    "start down": "reset-failed",
    "stop {NODE}": "stop, service stop",
    "restart {NODE}": "restart, reboot, reload, try-restart, reload-or-restart, service restart",
    "restart {all} --rolling": "rollout restart",
    "kill {NODE}": "kill, crash, service kill",
    "pause {NODE}": "pause, freeze, suspend, service pause",
    "resume {all}": "resume, unpause, unfreeze, thaw, continue, service resume, service unpause",
    "transfer {}": "move-leader, failover",
    "defrag {all}": "defrag, defragment",
    "compact {--help}": "compaction",
    "alarm list": "alarms, alarm ls",
    "alarm disarm": "disarm",
    "add": "add, member add, join",
    "remove {NODE}": "member rm, member delete, node rm, node delete, container rm, docker rm",
    "service add {NAME}": "service create",
    "service add": "compose -f",
    "service ls": "services, service list, service ps, service status, service inspect",
    "service rm {NAME}": "service remove, service delete",
    "kube up {}": "kube start, kube create",
    "kube down": "kube stop",
    "kube env": "kubeconfig, kube config, kube kubeconfig",
    "kube kubectl {}": "kubectl",
    "kube kubectl apply {}": "apply",
    "kube kubectl get pods {}": "get pods",
    "partition {NODE}": "isolate, disconnect",
    "partition NODE": "network disconnect",
    "heal {}": "unpartition, unlink, unslow, reconnect",
    "heal": "network connect, faults clear",
    "faults": "fault, faults ls, faults list",
    "drill ls {}": "drills, drill list",
    "drill show {DRILL}": "drill cat, drill get, drill inspect, drill describe",
    "drill new {FILE}": "drill create, drill init",
    "drill validate {DRILL}": "validate, drill check, drill lint, drill verify",
    "drill run {DRILL}": "drill start, drill exec, drill apply",
    "drill chaos {}": "chaos",
    "drill replay {}": "replay",
    "drill report {}": "report, drill logs",
    "drill compare {A B}": "compare, drill diff",
    "target check {FILE}": "target validate, target verify, target test, target status",
    "kv put {KEY VALUE}": "put, set, kv set, kv add, kv create, kv write, kv update",
    "kv get {KEY}": "get, kv read, kv cat, kv show, kv range",
    "kv get {''} --prefix --keys-only": "keys, kv ls, kv list, kv keys",
    "kv del {KEY}": "del, kv delete, kv rm, kv remove, kv unset",
    "kv watch {KEY}": "watch",
    "snapshot save {FILE}": "save, backup, export, snapshot create, snapshot take, snapshot export",
    "snapshot restore {FILE}": "restore, load, import, snapshot load, snapshot import",
    "mirror SOURCE {DEST}": "make-mirror",
    "bench {}": "benchmark",
    "bench": "check perf, check datascale",
    "logs {}": "log, journal, journalctl, tail, service logs",
    "logs {} --follow": "attach",
    "top": "top, stats",
    "etcdctl user add NAME": "user add",
}
"""A command → what users type for it. The user's arguments take the place of the braces, which
hold a default. Without braces, only the options are kept."""
WHOLE_CLUSTER: Final = frozenset({"up", "down", "down --wipe", "kube down"})
"""Keys of COMMANDS that take no arguments, and start or stop everything."""
ETCDCTL: Final = (
    "auth, downgrade, elect, endpoint hashkv, lease, lock, member update, role, txn, user"
)
"""Commands that only etcdctl has. They work on a cluster of conclave."""
KUBECTL: Final = (
    "annotate, api-resources, apply, cluster-info, cordon, delete, describe, diff, drain, edit, "
    "events, explain, expose, get, label, logs, patch, rollout, run, scale, set, taint, uncordon, "
    "version, wait"
)
"""Commands of kubectl, which users type after `kube`."""
NOUNS: Final = frozenset({"cluster", "container", "member", "node"})
PROGRAMS: Final = frozenset({"compose", "docker", "etcdctl", "systemctl"})
"""These and the nouns stand before a command that needs none here: `member promote`."""
LEADING_WITH_VALUE: Final = frozenset(
    {"-c", "--cluster", "--color", "--endpoints", "-w", "--write-out", "--user", "--password"}
    | {"--cacert", "--cert", "--key", "--command-timeout", "--dial-timeout"}
)
"""Options that may stand before the command, here or in etcdctl, and take a value."""

_JSON: Final = {
    f"{option} {value}": ours
    for option in ("-o", "--output", "-w", "--write-out", "--format")
    for value, ours in (("json", "--json"), ("table", ""), ("simple", ""))
}
_SECONDS: Final = {"-t {}": "--timeout {}s", "--time {}": "--timeout {}s"}
_LINES: Final = {"--tail {}": "--lines {}", "-S {}": "--since {}"}
OPTIONS: Final[Mapping[str, Mapping[str, str]]] = {
    "": {
        **_JSON,
        "--command-timeout {}": "--timeout {}",
        "--dial-timeout {}": "",
        "--endpoint {}": "--endpoints {}",
        "--no-color": "--color never",
        "--no-pager": "",
        "--debug": "-vv",
        "-y": "--yes",
        "-V": "--version",
    },
    "up": {
        **dict.fromkeys(("-d", "--detach", "--wait"), ""),
        "--name {}": "--cluster {}",
        "--data-dir {}": "--data {}",
        "--replicas {}": "--nodes {}",
        "--wait-timeout {}": "--timeout {}s",
    },
    "down": {**_SECONDS, "--volumes": "--wipe", "--remove-orphans": ""},
    "rm": {"-f": "--force"},
    "ls": {"-a": "", "--all": ""},
    "status": {
        **_JSON,
        **dict.fromkeys(("-a", "--all", "-l", "--full", "--no-trunc", "--no-stream"), ""),
        "--wide": "--output wide",
        "-f": "--watch",
        "--follow": "--watch",
    },
    "wait": {"--wait": ""},
    "start": {"--no-block": "--no-wait", "-a": "all", "--all": "all"},
    "stop": {**_SECONDS, "-a": "all", "--all": "all"},
    "restart": {**_SECONDS, "-a": "all", "--all": "all"},
    "resume": {"-a": "all", "--all": "all"},
    "kill": {"-s {}": "--signal {}", "-n {}": "--signal {}"},
    "add": {"--peer-urls {}": ""},
    "logs": {
        **_LINES,
        **dict.fromkeys(("-t", "--timestamps", "-e", "-x", "-xe", "-b"), ""),
        **dict.fromkeys(("-u {}", "--unit {}", "-xeu {}"), "{}"),
        **dict.fromkeys(("--tail all", "--tail -1", "--no-tail"), "--lines 1000000"),
        "-fu {}": "--follow {}",
        "-g {}": "--grep {}",
    },
    "trace": _LINES,
    "events": {**_LINES, "-w": "--follow", "--watch": "--follow"},
    "service add": {
        "-d": "",
        "-f {}": "--compose {}",
        "-e {}": "--env {}",
        "-p {}": "--port {}",
        "--workdir {}": "--directory {}",
    },
    **{name: {"-f {}": "{}"} for name in ("drill run", "drill validate", "target check")},
    "kv get": {"--recursive": "--prefix", "-r": "--prefix", "--revision {}": "--rev {}"},
    "kv del": {"--recursive": "--prefix", "-r": "--prefix"},
    "kv watch": {"--recursive": "--prefix", "-r": "--prefix", "--revision {}": "--rev {}"},
}
"""A command → what users type → its options for that; "" = nothing is needed. `{}` is any value.
The options under "" hold for each command that has the counterpart."""
