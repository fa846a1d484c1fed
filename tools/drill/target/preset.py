"""Presets: the commands that break a member of an etcd that others run, for its usual hosts. Pure.

    in the target file   run by           example of a command
    unit: etcd           systemd          systemctl kill --signal=SIGKILL etcd
    container: etcd-a    docker, podman   docker container kill etcd-a
    static_pod: FILE     the kubelet      mv etcd.yaml .etcd.yaml.stopped
    pod: etcd-0          Kubernetes       kubectl delete pod etcd-0

Each command is a text for /bin/sh on the machine that `via` names. Names from the file are quoted.
Sources: systemctl(1), systemd.service(5), kubectl drain --help, "Pod Lifecycle", "Volumes" and
"Create static Pods" in Kubernetes' documentation.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from pathlib import PurePosixPath
from shlex import quote
from typing import Any, Final, NamedTuple

from conclave.cluster.engine.etcd_crash import CRASH_LINES
from conclave.cluster.engine.external.machine import ENVIRONMENT_FILES, TWIN, UNREADABLE, Form
from conclave.cluster.services.container import ENGINES, REFERENCE, Container, commands_of

OF_PROCESS: Final[tuple[str, ...]] = ("kill", "stop", "start", "pause", "resume")
ACTIONS: Final = (*OF_PROCESS, "cut", "restore")
"""The commands that a member may have, besides `check`."""
UNDO: Final[Mapping[str, str]] = {
    "kill": "start",
    "stop": "start",
    "pause": "resume",
    "cut": "restore",
}
"""Fault → the command that ends it."""
UNIT_PROPERTIES: Final = (
    "LoadState,ExecStart,Environment,WorkingDirectory,User,Group,SupplementaryGroups,DynamicUser,"
    "ExecStartPre,StateDirectory,AmbientCapabilities,RootDirectory,RootImage,BindPaths,"
    "BindReadOnlyPaths"
)
UNIT_SETTINGS: Final = """\
systemctl show-environment | grep '^ETCD_'
systemctl show --property={properties} {name}
files=$(systemctl show --property=EnvironmentFiles {name})
echo "$files" | while IFS='= ' read -r _ pattern _ optional; do for file in $pattern; do
  [ "$optional" != 'no)' ] || [ -e "$file" ] || [ ! -x "${{file%/*}}/" ] ||
    echo "MissingEnvironmentFile=$file"; done; done
echo '{files_line}'
echo "$files" | while IFS='= ' read -r _ pattern _; do for file in $pattern; do
  if [ -r "$file" ]; then cat "$file"; echo
  elif [ -e "$file" ] || {{ [ -e "${{file%/*}}" ] && [ ! -r "${{file%/*}}" ]; }}; then
    echo '{unreadable_line}'; fi; done; done"""
"""The variables of systemd itself come first. The name of a file may be a pattern."""
LASTING_VOLUMES: Final = frozenset({"persistentVolumeClaim", "hostPath", "nfs"})
"""Kinds of volumes that outlive their pod."""


class Preset(NamedTuple):
    """The commands for one member, and a question that shows whether it would survive them."""

    commands: dict[str, str]
    question: str = ""
    """A harmless command that describes the member."""
    obstacle: Callable[[str], str] = lambda _: ""
    """Takes the output of `question`, and returns why an ended member would not come back; "" = it
    would."""
    depends: str = "start"
    """The command that an obstacle rules out."""
    rights: str = ""
    """A harmless command that needs the same rights as the others; "" = there is none."""
    logs: str = ""
    """Prints the end of the member's log."""
    settings: str = ""
    """Prints its flags, variables and mounts, as far as they can be found."""
    form: Form | None = None
    version: str = ""
    """Prints the release that `start` would run, if it can be found."""


def unit_preset(unit: str) -> Preset:
    """A service of systemd.

    With `Type=notify`, a unit is not active and `start` does not return until etcd has a quorum. So
    the check asks for the main process, whose ID also shows a restart by `Restart=`. systemd
    refuses to start a unit that has failed often; `reset-failed` resets that count.
    """
    name = quote(unit)
    commands = {
        "check": f"found=$(systemctl show --property=MainPID {name}) || exit 255\n"
        '[ "${found#*=}" -gt 0 ] && echo "${found#*=}"',
        "kill": f"systemctl kill --signal=SIGKILL {name}",
        "stop": f"systemctl stop {name}",
        "start": f"systemctl reset-failed {name} 2>/dev/null; systemctl start --no-block {name}",
        "pause": f"systemctl kill --signal=SIGSTOP {name}",
        "resume": f"systemctl kill --signal=SIGCONT {name}",
    }
    transient = "systemd removes a transient unit when it stops"
    return Preset(
        commands,
        f"systemctl show --property=Transient {name}",
        lambda answer: transient if "Transient=yes" in answer else "",
        rights=commands["resume"],
        # A script in the place of etcd might ignore the flag, and start the member.
        version=f"path=$(systemctl show --property=ExecStart {name} | grep -o 'path=[^ ]*/etcd ')\n"
        '[ -z "$path" ] || env -i ${path#path=} --version',
        logs=f"journalctl --unit={name} --lines={CRASH_LINES} --output=cat --no-pager",
        settings=UNIT_SETTINGS.format(
            properties=UNIT_PROPERTIES,
            name=name,
            files_line=ENVIRONMENT_FILES,
            unreadable_line=UNREADABLE,
        ),
        form="unit",
    )


def container_preset(reference: str) -> Preset:
    """A container, with the same commands as one that is a service.

    Args:
        reference: `NAME` for docker, or `podman:NAME`.

    Raises:
        ValueError: it is neither.
    """
    read = REFERENCE.fullmatch(reference)
    if read is None:
        raise ValueError(f"invalid container {reference!r}: use NAME or podman:NAME")
    engine, name = read[1] or ENGINES[0], read[2]
    found = commands_of(Container(engine, "", name, False, False, 0))
    return Preset(
        {action: getattr(found, action) for action in ("check", *OF_PROCESS)},
        f"{engine} container inspect --format 'rm={{{{.HostConfig.AutoRemove}}}}' {name}",
        lambda answer: "" if "rm=false" in answer else found.reason,
        logs=f"{engine} container logs --tail {CRASH_LINES} {name}",
        settings=f"{engine} container inspect {name}",
        form="container",
    )


def static_pod_preset(manifest: str) -> Preset:
    """A pod that the kubelet runs from a file, as kubeadm sets it up.

    The kubelet skips files whose name begins with a dot. The process is found by its peer address,
    because a node need not have `crictl`. Without a process, `stop` gives the kubelet time to
    notice, which also ends its back-off.
    """
    path = PurePosixPath(manifest)
    active, stopped = quote(manifest), quote(str(path.with_name(f".{path.name}.stopped")))
    settings = f"grep -hsv '^ *#' {active} {stopped}"
    peer_flag = f"flag=$({settings} | grep -o -e '--listen-peer-urls=[^\"'\"'\"' ]*')"
    twins = (
        f'{peer_flag} && grep -lswF -e "$flag" {quote(str(path.parent))}/* | grep -vxF {active} | '
        f"sed 's/^/{TWIN}/'"
    )
    check = (
        f"{peer_flag} || exit 255\n"
        'found=$(grep -lszxF -e"$flag" /proc/[0-9]*/cmdline | cut -d / -f 3 | head -n 1)\n'
        '[ -n "$found" ] && echo "$found"'
    )
    signals = {"kill": "KILL", "pause": "STOP", "resume": "CONT"}
    commands = {
        "check": check,
        "stop": f"[ ! -e {active} ] || {{ mv {active} {stopped} && sleep 2; }}",
        "start": f"[ -e {active} ] || mv {stopped} {active}",
        **{action: f'kill -{name} "$({check})"' for action, name in signals.items()},
    }
    newest = "$(ls -t /var/log/pods/*_etcd-*/etcd/*.log | head -n 1)"
    return Preset(
        commands,
        rights=f"test -w {quote(str(path.parent))} || {{ echo cannot move {active}; false; }}",
        logs=f'tail -n {CRASH_LINES} "{newest}"',
        settings=f"cat {active} || cat {stopped}; echo; {twins}",
        form="static-pod",
        version=f"{settings} | grep -o 'image: .*' | grep -o ':v*3[.][0-9.]*'; true",
    )


def pod_preset(pod: str, kubeconfig: str, context: str, namespace: str) -> Preset:
    """A pod of a stateful set, which creates it again by itself.

    Kubernetes has no command that ends or suspends a process at once: deletion begins with SIGTERM.
    """
    name = quote(pod)
    kubectl = (
        f"kubectl --kubeconfig {quote(kubeconfig)} --context {quote(context)} "
        f"--namespace {quote(namespace)}"
    )
    get = f"{kubectl} get pod {name} --ignore-not-found -o"
    state = "jsonpath='{.status.phase}{.metadata.deletionTimestamp}'"
    commands = {
        "check": f'state=$({get} {state}) || exit 255; [ "$state" = Running ]',
        "stop": f"{kubectl} delete pod {name} --wait=false",
        "start": ":",
    }
    rights = f"{kubectl} delete pod {name} --dry-run=server"
    return Preset(commands, f"{get} json", pod_obstacle, "stop", rights, settings=f"{get} json")


def pod_obstacle(answer: str) -> str:
    """Return why a deleted pod would not return with its data; "" = it would."""
    try:
        pod, _ = json.JSONDecoder().raw_decode(answer, answer.index("{"))
        metadata, spec = pod["metadata"], pod["spec"]
    except (ValueError, KeyError):
        return "kubectl did not return the pod"
    if "kubernetes.io/config.mirror" in metadata.get("annotations", {}):
        return "this is a static pod, which can only be stopped on its node"
    owners = metadata.get("ownerReferences", ())
    if not any(each["kind"] == "StatefulSet" and each.get("controller") for each in owners):
        return "the pod is not owned by a StatefulSet, so it would not be recreated"
    return _data_obstacle(spec)


def _data_obstacle(spec: Mapping[str, Any]) -> str:
    volumes = {volume["name"]: volume for volume in spec.get("volumes", ())}
    named, logs = (
        [(each, folder) for each in spec["containers"] if (folder := _folder(each, option))]
        for option in ("data-dir", "wal-dir")
    )
    for container, folder in (*named, *logs):
        mounts = [
            mount
            for mount in container.get("volumeMounts", ())
            if PurePosixPath(folder).is_relative_to(mount["mountPath"])
        ]
        nearest = max(mounts, key=lambda mount: len(mount["mountPath"]), default=None)
        volume = volumes[nearest["name"]] if nearest else {}
        if LASTING_VOLUMES.isdisjoint(volume):
            place = "an emptyDir" if "emptyDir" in volume else "ephemeral storage"
            return f"its data in {folder} is in {place}, and would be deleted with the pod"
    kinds = {kind for volume in volumes.values() for kind in volume}
    if not named and ("emptyDir" in kinds or LASTING_VOLUMES.isdisjoint(kinds)):
        return "it does not set --data-dir, so its data may be in an emptyDir or in the container"
    return ""


def _folder(container: Mapping[str, Any], option: str) -> str:
    """Return the directory that a container names for an option of etcd; "" = none."""
    line = " ".join([*container.get("command", ()), *container.get("args", ())])
    if flag := re.search(rf"--{option}[= ]['\"]?(/[^\s'\"]*)", line):
        return flag[1]
    variables = {each["name"]: each.get("value", "") for each in container.get("env", ())}
    return str(variables.get(f"ETCD_{option.upper().replace('-', '_')}", ""))
