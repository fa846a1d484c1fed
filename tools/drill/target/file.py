"""Reads target files, with errors that name file, line and key.

A *target* is an etcd that others run. Its file says how to reach each member and break it:

    members:
      a: {endpoint: "https://a.staging.example:2379", via: ssh a.staging.example, unit: etcd}
      b: {endpoint: "https://10.0.0.2:2379", via: ssh b.staging.example, container: etcd-b}
    tls: {cacert: ca.crt, cert: client.crt, key: client.key}
    abort: {unavailable: 10s}

The classes are the schema. Their docstrings are the text of `docs/reference/target-files.md`.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.names import NAME, NODES_MAX
from conclave.cluster.model.selector import WORDS
from conclave.node.client.connection import Address, ClientError
from conclave.tools.drill.target.preset import ACTIONS, container_preset
from conclave.tools.scenario.plan.drill import Abort
from conclave.tools.scenario.plan.file import edit_hint, hinting, text_of
from conclave.tools.scenario.plan.notation import fields_of, read_field
from conclave.tools.scenario.plan.variable import FilledText
from conclave.tools.scenario.plan.yaml_value import YamlValue, open_tree
from conclave.transport.yaml_tree import read_yaml_text

PRESETS: Final = ("unit", "container", "pod", "static_pod")
LOCAL: Final = "local"
"""The value of `via` for this machine."""
RESERVED: Final = frozenset({"client", "supervisor", *WORDS})
"""Names with another meaning in steps."""
HINT: Final = Hint(command("target.check", help=True), " shows an example")


class Member(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A member and the commands that control its process. A preset (`unit`, `container`,
    `static_pod` or `pod`) provides the commands. Custom commands extend or override the preset.
    They run in `/bin/sh`, or in bash if that is the login shell of `ssh HOST`."""

    endpoint: str
    """The client URL, such as `https://a.staging.example:2379`."""
    via: str
    """Where the commands run: `ssh HOST`, or `local` for this machine."""
    sudo: bool = False
    """Run the commands with `sudo -n`."""
    unit: str = ""
    """The member's systemd unit."""
    container: str = ""
    """The member's Docker container, or `podman:NAME`."""
    static_pod: str = ""
    """The manifest of the member's static pod; kubeadm's is `/etc/kubernetes/manifests/etcd.yaml`.
    To stop the member, the file gets a name with a leading dot, which the kubelet ignores."""
    pod: str = ""
    """The member's pod. Requires `kubernetes`."""
    data_dir: str = ""
    """The absolute path of its `--data-dir` on its machine, outside of any container. `start`,
    `replace`, `recover` and `snapshot restore` require it."""
    check: str = ""
    """A read-only command that exits with code 0 if the process exists. Required with custom
    commands. If it prints the process ID, quick restarts are detected sooner."""
    kill: str = ""
    """Kills the process immediately, like `kill -9`."""
    stop: str = ""
    """Stops the process gracefully."""
    start: str = ""
    """Starts the process, undoing `kill` and `stop`. Must be safe to run on a running process."""
    start_timeout_ms: float | None = None
    """The process must be running within this time after `start`. Default: 30s, or 330s for a pod
    or `start: "true"`, because the kubelet backs off for up to five minutes."""
    pause: str = ""
    """Pauses the process."""
    resume: str = ""
    """Undoes `pause`. Must be safe to run if the process is not paused."""
    cut: str = ""
    """Cuts the network between this member and the others."""
    restore: str = ""
    """Undoes `cut`. Must be safe to run if the network is not cut."""
    version: str = ""
    """Prints the release that `start` would run, such as `etcd --version`. With it, a skipped or
    an older release is refused before the member stops. `unit` and `static_pod` provide it."""
    settings: str = ""
    """Prints the variables and flags that `start` would give etcd, such as `cat /etc/etcd/flags`.
    Each start is checked with them. The presets provide it. Default: those of the last process."""
    logs: str = ""
    """Prints the last 600 lines of the member's log. They explain a failed `start` or `replace`,
    and show `repair` a damaged store."""


class Tls(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Client TLS files. Relative paths are resolved from the target file's directory."""

    cacert: str = ""
    """CA bundle for verifying the members. Default: the system's trusted CAs."""
    cert: str = ""
    """The client certificate."""
    key: str = ""
    """The client certificate's private key."""


class Kubernetes(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The Kubernetes cluster that runs the pods. All keys are required, so that the current kubectl
    context is never used by accident."""

    kubeconfig: str
    """Path of the kubeconfig on the machine where the commands run."""
    context: str
    """The kubeconfig context."""
    namespace: str
    """The namespace of the pods."""


class Target(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An external etcd cluster."""

    members: dict[str, Member]
    """All members of the cluster, by the names that steps and reports use."""
    tls: Tls | None = None
    """TLS files, for `https://` endpoints."""
    user: str = ""
    """The etcd user, if authentication is enabled."""
    password: str = ""
    """The user's password, as a variable: `"${ETCD_PASSWORD}"`."""
    password_file: str = ""
    """A file that contains the password, instead of `password`."""
    etcd: str = ""
    """An etcd of the members' minor release on this machine, with its `etcdutl` beside it.
    `recover` and `snapshot restore` build the new stores with them. Default: that of
    `CONCLAVE_ETCD`, or the one on `PATH`."""
    kubernetes: Kubernetes | None = None
    """The Kubernetes cluster, for members with `pod`."""
    abort: Abort = Abort()
    """Conditions that abort a drill and remove all its faults immediately."""


def load_target(path: Path, variables: Mapping[str, str] = os.environ) -> Target:
    """Read a target file: YAML, JSON, or TOML if its name ends in `.toml`.

    Raises:
        BadDrill: the file cannot be read, or is no target.
    """
    text = text_of(path, HINT, read_yaml_text)
    with hinting(edit_hint("target.check", path) if text.strip() else HINT):
        found = read_target(text, path.name, variables)
    return _with_absolute_paths(found, path.absolute().parent)


def read_target(text: str, file: str, variables: Mapping[str, str]) -> Target:
    """Read a target from the text of its file.

    Raises:
        BadDrill: with file, line, key and the values that are allowed there.
    """
    source = open_tree(text, file, variables)
    items, known = source.items(), fields_of(Target)
    values: dict[str, Any] = {}
    for key, inner in items.items():
        if key not in known:
            raise inner.unknown("key", key, known)
        values[key] = read_field(known[key], inner)
    if not values.get("members"):
        raise source.wrong("'members' is missing or empty", hint=HINT)
    found = Target(**values)
    _check_members(found, items["members"])
    if found.password and not isinstance(found.password, FilledText):
        raise items["password"].wrong(
            "do not store a password in this file",
            hint='password: "${ETCD_PASSWORD}", or password_file: FILE',
        )
    if found.user and bool(found.password) == bool(found.password_file):
        raise items["user"].wrong("'user' requires either 'password' or 'password_file'")
    return found


def _check_members(target: Target, source: YamlValue) -> None:
    rows = source.items()
    if len(rows) > NODES_MAX:
        raise source.wrong(f"too many members ({len(rows)}): a target supports at most {NODES_MAX}")
    seen: dict[str, str] = {}
    for name, row in rows.items():
        member, keys = target.members[name], row.items()
        if not NAME.fullmatch(name) or name in RESERVED:
            raise row.wrong(
                f"invalid member name {name!r}: use up to 32 characters from a-z 0-9 - _; "
                "selectors such as 'leader' are reserved"
            )
        try:
            address = str(Address.parse(member.endpoint))
        except ClientError as error:
            raise keys["endpoint"].wrong(str(error)) from error
        if address in seen:
            raise keys["endpoint"].wrong(f"member {seen[address]} has the same endpoint")
        seen[address] = name
        _check_via(member, keys["via"])
        _check_commands(target, member, row)


def _check_via(member: Member, source: YamlValue) -> None:
    try:
        words = shlex.split(member.via)
    except ValueError as error:
        raise source.wrong(f"invalid command {member.via!r}: {error}") from error
    if words != [LOCAL] and not (len(words) > 1 and words[0] == "ssh"):
        raise source.wrong(
            f"{member.via!r} is neither an ssh command nor '{LOCAL}'",
            hint=f"via: ssh HOST, or via: {LOCAL} for this machine",
        )


def _check_commands(target: Target, member: Member, row: YamlValue) -> None:
    presets = [name for name in PRESETS if getattr(member, name)]
    if len(presets) > 1:
        raise row.wrong(f"use only one of {' and '.join(presets)}")
    if member.container:
        try:
            container_preset(member.container)
        except ValueError as error:
            raise row.items()["container"].wrong(str(error)) from error
    for key in ("data_dir", "static_pod"):
        if (path := getattr(member, key)) and not path.startswith("/"):
            raise row.items()[key].wrong(
                f"{key!r} must be an absolute path on the member's machine"
            )
    if member.pod and target.kubernetes is None:
        raise row.items()["pod"].wrong(
            "'pod' requires 'kubernetes' with kubeconfig, context and namespace", hint=HINT
        )
    if not presets and not member.check:
        own = next((name for name in ACTIONS if getattr(member, name)), "")
        text = (
            f"{own!r} requires 'check', a read-only command"
            if own
            else "the member has no commands"
        )
        raise row.wrong(
            text, hint="add 'unit', 'container' or 'pod', or custom commands with 'check'"
        )


def _with_absolute_paths(target: Target, folder: Path) -> Target:
    """Resolve the paths of a target file from its own folder."""

    def absolute(path: str) -> str:
        return str(folder / Path(path).expanduser()) if path else ""

    tls = target.tls
    if tls is not None:
        tls = Tls(cacert=absolute(tls.cacert), cert=absolute(tls.cert), key=absolute(tls.key))
    files = {name: absolute(getattr(target, name)) for name in ("password_file", "etcd")}
    return msgspec.structs.replace(target, tls=tls, **files)
