"""The entry point of conclave's container image, and its programs `etcd`, `etcdctl`, `conclave` and
`health`. All are this module, which chooses by the name under which it was called.

container's command      what runs
none                     one member if variables or a volume are those of an etcd image,
                         otherwise a cluster of three nodes, or the cluster that /data holds
--nodes 1 …              that cluster, with these options of `up`
status, drill run …      this command of conclave
etcd …, sh -c …          this program
"""

from __future__ import annotations

import os
import re
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn

from conclave.tools.image import access, account, container
from conclave.tools.image.variables import (
    allows_no_password,
    member_variables,
    protecting_variables,
)
from conclave.transport.local_socket import has_user_namespace

COMMON_OPTION = re.compile(r"-[vq]+|--(json|verbose|quiet|cluster=.*|color=.*)")
MEMBER_FLAGS = ("listen-client-urls", "advertise-client-urls", "config-file")
"""A container command that has only flags starts a member if it has one of these flags of etcd."""


def main() -> NoReturn:
    """Run the program that has the name of this process."""
    account.finish_becoming()
    if os.geteuid() != 0:
        account.use_home(container.DATA)
    program, arguments = Path(sys.argv[0]).name, sys.argv[1:]
    if program in ("etcd", "conclave-etcd", "bitnami-etcd"):
        _member(arguments)
    if program == "etcdctl":
        from conclave.tools.image import etcdctl

        sys.exit(etcdctl.main(arguments))
    if program == "health":
        from conclave.tools.image import health

        sys.exit(health.main())
    if program == "conclave":
        _conclave(arguments)
    _enter(arguments)


def _enter(arguments: Sequence[str]) -> NoReturn:
    from conclave.tools.cli.program import conclave

    command = command_of(arguments)
    flags = {word.lstrip("-").partition("=")[0] for word in arguments if word.startswith("-")}
    if (not arguments and _is_meant_as_member()) or (not command and flags & {*MEMBER_FLAGS}):
        _member(arguments)
    if not command and flags.isdisjoint(("h", "help", "version")):
        command, arguments = "up", up_arguments(arguments, container.own_address())
    if command == "up":
        _check_up(has_own_place="data" in flags)
        if not access.is_open(arguments, os.environ) and "client-cert-auth" not in flags:
            sys.stderr.write(access.NOTE)
    is_own = command in conclave.names
    if command and not is_own and shutil.which(arguments[0]):
        os.execvp(arguments[0], list(arguments))  # noqa: S606
    _conclave(arguments)


def command_of(arguments: Sequence[str]) -> str:
    """Return the first word after the options that all commands have; "" = there is none."""
    words = iter(arguments)
    for word in words:
        if word in ("-c", "--cluster", "--color"):
            next(words, "")
        elif not COMMON_OPTION.fullmatch(word):
            return "" if word.startswith("-") else word
    return ""


def up_arguments(options: Sequence[str], address: str) -> list[str]:
    """Return the arguments of `conclave up` for a container with this address."""
    given = {word.partition("=")[0] for word in options}
    usual = {"--ports": "2379", "--listen": "0.0.0.0", "--advertise": address}  # noqa: S104
    is_allowed = access.names_address(options) or allows_no_password(os.environ)
    choice = access.OPEN if is_allowed else access.CLOSED
    is_closed = not access.is_open([choice, *options], os.environ)
    if is_closed and "--client-cert-auth" not in given and has_user_namespace():
        # The engine may forward a published port from inside the container, at its own address.
        # A node would take those clients for local ones.
        usual |= {"--listen": "127.0.0.1", "--advertise": "localhost"}
    defaults = [f"{name}={value}" for name, value in usual.items() if name not in given]
    return ["up", "--attach", *defaults, choice, *options]


def _is_meant_as_member() -> bool:
    """Whether a container without a command runs one member. Variables do not hide a cluster."""
    if not container.has_cluster():
        has_member = os.path.exists(container.DATA / "default.etcd")
        return has_member or bool(member_variables(os.environ) or _etcd_volume())
    given, name = _data_variables()
    has_member = bool(member_variables(os.environ)) and os.path.exists(given or f"{name}.etcd")
    return has_member or bool(protecting_variables(os.environ) or _etcd_volume())


def _data_variables() -> tuple[str, str]:
    return os.environ.get("ETCD_DATA_DIR", ""), os.environ.get("ETCD_NAME") or "default"


def _etcd_volume() -> Path | None:
    """Return where a member would keep its data, if that is in another volume than /data."""
    mounts = container.mount_points() - {container.DATA}
    named = container.volume_for(*_data_variables(), mounts)
    return named or container.volume_for("", "default", mounts)


def _check_up(*, has_own_place: bool) -> None:
    """Warn about settings of an etcd that `conclave up` ignores. Exit if ignoring them would leave
    the cluster unprotected, or a new cluster's data outside of the user's volume."""
    if named := protecting_variables(os.environ):
        _refuse(f"{', '.join(named)} would have no effect on `conclave up`")
    if not has_own_place and not container.has_cluster() and (volume := _etcd_volume()):
        _refuse(f"`conclave up` would not store its data in the volume at {volume}")
    prefixed = (name for name in os.environ if name.startswith("ETCD_"))
    of_etcd = {*prefixed, *member_variables(os.environ)}
    if ignored := sorted(of_etcd - {"ALLOW_NONE_AUTHENTICATION"}):
        sys.stderr.write(f"warning: ignoring environment variables: {', '.join(ignored)}\n")


def _member(arguments: Sequence[str]) -> NoReturn:
    from conclave.tools.image import member

    member.main(arguments)


def _conclave(arguments: Sequence[str]) -> NoReturn:
    account.become()
    account.use_home(container.DATA)
    if (command := command_of(arguments)) in ("up", "run"):
        access.choose_for_this_start(command)
    program = str(Path(sys.executable).with_name("conclave"))
    os.execv(program, [program, *arguments])  # noqa: S606


def _refuse(reason: str) -> NoReturn:
    sys.stderr.write(
        f"error: {reason}\n  next: remove the container's command to run one member like an "
        "etcd image, or remove the settings that were meant for an etcd image\n"
    )
    sys.exit(2)
