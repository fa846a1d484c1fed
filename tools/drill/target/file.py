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
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from conclave.cluster.model.file_mistake import FileKind
from conclave.cluster.model.names import NAME
from conclave.cluster.model.selector import WORDS
from conclave.cluster.settings.config import NODES_MAX
from conclave.node.client.connection import Address, ClientError
from conclave.tools.drill.plan.drill import Abort
from conclave.tools.drill.plan.file import EXAMPLES, read_file, text_of
from conclave.tools.drill.plan.notation import fields_of, read_field
from conclave.tools.drill.plan.variable import FilledText
from conclave.tools.drill.plan.yaml_value import YamlValue, open_tree
from conclave.tools.drill.target.preset import ACTIONS, container_preset

PRESETS: Final = ("unit", "container", "pod")
LOCAL: Final = "local"
"""The value of `via` for this machine."""
RESERVED: Final = frozenset({"client", "supervisor", *WORDS})
"""Names with another meaning in steps."""
HINT: Final = EXAMPLES[FileKind.TARGET]


class Member(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A member, and the commands that act on its process. A preset writes them: `unit`, `container`
    or `pod`. Own commands complete or replace those of the preset. They run in `/bin/sh`,
    or in bash if that is the login shell of `ssh HOST`."""

    endpoint: str
    """Where clients connect, such as `https://a.staging.example:2379`."""
    via: str
    """Where the commands run: `ssh HOST`, or `local` for this machine."""
    sudo: bool = False
    """Run the commands by `sudo -n`."""
    unit: str = ""
    """The member is this service of systemd."""
    container: str = ""
    """The member is this container of docker, or `podman:NAME`."""
    pod: str = ""
    """The member is this pod. It needs `kubernetes`."""
    check: str = ""
    """A harmless command: exit code 0 = the process exists. Own commands need it. If it prints
    the process ID, a quick restart is noticed sooner."""
    kill: str = ""
    """Ends the process at once, as `kill -9` does."""
    stop: str = ""
    """Ends the process in good order."""
    start: str = ""
    """Starts the process. It undoes `kill` and `stop`, and does no harm if the process runs."""
    start_timeout_ms: float | None = None
    """The process has to run within this time after `start`. Default: 30s, and 330s for a pod or
    `start: "true"`, because the kubelet waits up to five minutes."""
    pause: str = ""
    """Suspends the process."""
    resume: str = ""
    """Undoes `pause`. It does no harm if the process is not suspended."""
    cut: str = ""
    """Cuts the network between this member and the others."""
    restore: str = ""
    """Undoes `cut`. It does no harm if the network is not cut."""


class Tls(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Certificates of the client. Relative paths begin at the folder of the file."""

    cacert: str = ""
    """The authorities of the members. Default: those of this machine."""
    cert: str = ""
    """The client's certificate."""
    key: str = ""
    """Its key."""


class Kubernetes(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The cluster of the pods. All keys are needed, so that no current context decides."""

    kubeconfig: str
    """Path on the machine where the commands run."""
    context: str
    """Its context."""
    namespace: str
    """The namespace of the pods."""


class Target(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An etcd that others run."""

    members: dict[str, Member]
    """All members of the cluster, by the names that steps and reports use."""
    tls: Tls | None = None
    """Certificates, if the endpoints begin with `https://`."""
    user: str = ""
    """The etcd user, if authentication is on."""
    password: str = ""
    """The user's password, as a variable: `"${ETCD_PASSWORD}"`."""
    password_file: str = ""
    """Or a file that has the password."""
    kubernetes: Kubernetes | None = None
    """Where the pods are, for members with `pod`."""
    abort: Abort = Abort()
    """When to end each drill early, and undo all faults at once."""


def load_target(path: Path, variables: Mapping[str, str] = os.environ) -> Target:
    """Read a target file: YAML, JSON, or TOML if its name ends in `.toml`.

    Raises:
        BadDrill: the file cannot be read, or is no target.
    """
    text = text_of(path, HINT)
    parse = partial(read_target, file=path.name, variables=variables)
    found = read_file(text, path, FileKind.TARGET, parse)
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
            "a password does not belong in this file",
            hint='password: "${ETCD_PASSWORD}", or password_file: FILE',
        )
    if found.user and bool(found.password) == bool(found.password_file):
        raise items["user"].wrong("a user needs either 'password' or 'password_file'")
    return found


def _check_members(target: Target, source: YamlValue) -> None:
    rows = source.items()
    if len(rows) > NODES_MAX:
        raise source.wrong(f"{len(rows)} members are too many: a target has at most {NODES_MAX}")
    seen: dict[str, str] = {}
    for name, row in rows.items():
        member, keys = target.members[name], row.items()
        if not NAME.fullmatch(name) or name in RESERVED:
            raise row.wrong(f"{name!r} cannot be a name: use a-z 0-9 - _, and no word of selectors")
        try:
            address = str(Address.parse(member.endpoint))
        except ClientError as error:
            raise keys["endpoint"].wrong(str(error)) from error
        if address in seen:
            raise keys["endpoint"].wrong(f"{seen[address]} has this endpoint too")
        seen[address] = name
        _check_via(member, keys["via"])
        _check_commands(target, member, row)


def _check_via(member: Member, source: YamlValue) -> None:
    try:
        words = shlex.split(member.via)
    except ValueError as error:
        raise source.wrong(f"{member.via!r}: {error}") from error
    if words != [LOCAL] and not (len(words) > 1 and words[0] == "ssh"):
        raise source.wrong(
            f"{member.via!r} is no machine", hint=f"via: ssh HOST, or via: {LOCAL} for this machine"
        )


def _check_commands(target: Target, member: Member, row: YamlValue) -> None:
    presets = [name for name in PRESETS if getattr(member, name)]
    if len(presets) > 1:
        raise row.wrong(f"use one of {' and '.join(presets)}")
    if member.container:
        try:
            container_preset(member.container)
        except ValueError as error:
            raise row.items()["container"].wrong(str(error)) from error
    if member.pod and target.kubernetes is None:
        raise row.items()["pod"].wrong(
            "a pod needs 'kubernetes' with kubeconfig, context and namespace", hint=HINT
        )
    if not presets and not member.check:
        own = next((name for name in ACTIONS if getattr(member, name)), "")
        text = f"{own!r} needs 'check', a harmless command" if own else "nothing acts on it"
        raise row.wrong(text, hint="add unit, container, pod, or own commands with check")


def _with_absolute_paths(target: Target, folder: Path) -> Target:
    """Resolve the paths of a target file from its own folder."""

    def absolute(path: str) -> str:
        return str(folder / Path(path).expanduser()) if path else ""

    tls = target.tls
    if tls is not None:
        tls = Tls(cacert=absolute(tls.cacert), cert=absolute(tls.cert), key=absolute(tls.key))
    return msgspec.structs.replace(target, tls=tls, password_file=absolute(target.password_file))
