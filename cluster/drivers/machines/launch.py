"""Reads how a member is launched: from its unit, container or static pod, or its process. Pure.

Sources: systemctl(1) (show), systemd.exec(5), `docker container inspect`, "Define a Command and
Arguments for a Container" in Kubernetes' documentation, proc(5).
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Any, Final

import yaml

from conclave.cluster.drivers.machines.probe import Account, Answers
from conclave.cluster.engine.external.machine import ENVIRONMENT_FILES, TWIN, UNREADABLE, Form

EXEC_START: Final = re.compile(r"\{ (?:path=(\S+) ; )?argv\[\]=(.*?)(?: ; ignore_errors=| \}$)")
PREPARING: Final = ("ExecStartPre", "StateDirectory", "AmbientCapabilities")
"""With any of these, the unit's process may find other files or rights than a probe does."""
REMAPPING: Final = ("RootDirectory", "RootImage", "BindPaths", "BindReadOnlyPaths")
SHELL_VARIABLE: Final = re.compile(r"\$(?:\{(\w+)\}|(\w+))")
POD_VARIABLE: Final = re.compile(r"\$\((\w+)\)")


@dataclass(frozen=True, slots=True, kw_only=True)
class Launch:
    """A command line, and what it runs in."""

    origin: str
    """Where it was read, for messages."""
    program: str | None = None
    """None = only the arguments are known."""
    arguments: tuple[str, ...] = ()
    variables: Mapping[str, str] = field(default_factory=dict)
    directory: str | None = None
    mounts: Mapping[str, str] | None = None
    """The machine's path for each path of a container; None = the paths are the machine's."""
    account: Account | None = None
    is_complete: bool = True
    """False = a part could not be read."""
    is_prepared: bool = False
    """Its files and their owners may change before etcd starts."""
    defect: str | None = None

    @property
    def runs_etcd(self) -> bool:
        """Whether the arguments are etcd's own, and not those of a shell or of `docker run`."""
        if self.program is None:
            return bool(self.arguments or self.variables)
        return PurePosixPath(self.program).name.startswith("etcd")

    def outside(self, path: str) -> str | None:
        """The machine's path for one of the process; None = it is not known."""
        if re.search("[$`]", path) or not (path.startswith("/") or self.directory):
            return None
        inner = PurePosixPath(self.directory or "/", path)
        if self.mounts is None:
            return str(inner)
        mount = max(
            (each for each in self.mounts if inner.is_relative_to(each)), key=len, default=""
        )
        return str(PurePosixPath(self.mounts[mount], inner.relative_to(mount))) if mount else None


def declared(form: Form | None, settings: str) -> Launch | None:
    """The next launch, from the output of a `settings` command; None = that does not show it."""
    readers: dict[Form, Callable[[str], Launch | None]] = {
        "unit": _of_unit,
        "container": _of_container,
        "static-pod": _of_static_pod,
        "command": _of_command,
    }
    try:
        return readers[form](settings) if form else None
    except (ValueError, LookupError, TypeError, AttributeError, yaml.YAMLError):
        if form == "static-pod":
            return Launch(origin="its manifest", defect="its manifest is not a valid pod")
        return None


def running(answers: Answers) -> Launch | None:
    """The launch of the present process; None = the probe has not found one."""
    if not (words := answers.sections.get("cmdline", "").splitlines()):
        return None
    program, directory = words[0], answers.first("cwd")
    if "/" not in program:
        program = (answers.first("exe") or program).removesuffix(" (deleted)")
    uid, gid = answers.number("Uid", 1), answers.number("Gid", 1)
    groups = tuple((answers.first("Groups") or "").split())
    return Launch(
        origin="its process",
        program=program,
        arguments=tuple(words[1:]),
        variables=_variables(answers.sections.get("environ", "").splitlines()),
        directory=directory,
        mounts=None if "same_root" in answers else {},
        account=Account(str(uid), str(gid), groups) if uid and "same_root" in answers else None,
    )


def _of_unit(settings: str) -> Launch | None:
    shown, _, files = settings.partition(ENVIRONMENT_FILES)
    properties = _variables(shown.splitlines())
    if (state := properties.get("LoadState", "loaded")) != "loaded":
        return Launch(origin="its unit", defect=f"its unit is {state}")
    if (command := EXEC_START.search(properties.get("ExecStart", ""))) is None:
        return None
    variables = {name: value for name, value in properties.items() if name.startswith("ETCD_")}
    variables |= _variables(shlex.split(properties.get("Environment", "")))
    for name, value in _variables(line.strip() for line in files.splitlines()).items():
        variables[name] = value.strip().strip("\"'")
    line = SHELL_VARIABLE.sub(lambda found: variables.get(found[1] or found[2], ""), command[2])
    first, *arguments = line.split()
    user, groups = properties.get("User"), properties.get("SupplementaryGroups", "").split()
    is_dynamic = properties.get("DynamicUser") == "yes"
    has_account = user not in (None, "", "root", "0") and not is_dynamic
    missing = properties.get("MissingEnvironmentFile")
    is_prepared = is_dynamic or any(map(properties.get, PREPARING))
    return Launch(
        origin="its unit",
        program=command[1] or first,
        arguments=tuple(arguments),
        variables=variables,
        directory=properties.get("WorkingDirectory", "").lstrip("!-") or "/",
        account=Account(str(user), properties.get("Group", ""), (*groups,))
        if has_account
        else None,
        mounts={} if any(map(properties.get, REMAPPING)) else None,
        is_complete=UNREADABLE not in files,
        is_prepared=is_prepared,
        defect=f"{missing} is missing" if missing and not is_prepared else None,
    )


def _of_container(settings: str) -> Launch:
    (container,) = json.loads(settings)
    return Launch(
        origin="its container",
        program=container["Path"],
        arguments=tuple(container["Args"] or ()),
        variables=_variables(container["Config"]["Env"] or ()),
        directory=container["Config"].get("WorkingDir") or "/",
        mounts={each["Destination"]: each["Source"] for each in container["Mounts"] or ()},
    )


def _of_static_pod(settings: str) -> Launch:
    pod, *_ = filter(None, yaml.load_all(settings, yaml.BaseLoader))
    spec, twin = pod["spec"], re.search(f"^{TWIN}(.+)", settings, re.MULTILINE)
    container = max(spec["containers"], key=lambda each: each.get("name") == "etcd")
    variables = {each["name"]: each.get("value", "") for each in container.get("env") or ()}
    command, arguments = (
        [
            POD_VARIABLE.sub(lambda found: variables.get(found[1]) or found[0], each)
            for each in words
        ]
        for words in (container.get("command") or (), container.get("args") or ())
    )
    sources = {each["name"]: _host_path(each) for each in spec.get("volumes") or ()}
    return Launch(
        origin="its manifest",
        program=next(iter(command), None),
        arguments=(*command[1:], *arguments),
        variables=variables,
        directory=container.get("workingDir"),
        mounts={
            each["mountPath"]: str(PurePosixPath(source, each.get("subPath", "")))
            for each in container.get("volumeMounts") or ()
            if (source := sources.get(each["name"]))
        },
        is_prepared=bool(spec.get("initContainers")),
        defect=f"the kubelet may run {twin[1]} instead of its manifest" if twin else None,
    )


def _host_path(volume: Mapping[str, Any]) -> str | None:
    return str(volume["hostPath"]["path"]) if "hostPath" in volume else None


def _of_command(settings: str) -> Launch:
    """Variables and flags, as they would stand in a shell."""
    words = shlex.split(settings, comments=True)
    first = next((at for at, each in enumerate(words) if each.startswith("-")), len(words))
    variables = _variables(each for each in words if each.startswith("ETCD_"))
    return Launch(origin="its configuration", arguments=tuple(words[first:]), variables=variables)


def _variables(lines: Iterable[str]) -> dict[str, str]:
    """Lines of the form NAME=VALUE. Any other is passed over."""
    pairs = (line.partition("=") for line in lines)
    return {name.strip(): value for name, equals, value in pairs if equals and name[:1] not in "#;"}
