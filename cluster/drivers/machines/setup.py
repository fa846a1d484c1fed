"""Finds the configuration with which a member would start, as etcd would read it. Pure.

A unit, a container or a manifest declares the next start. A script does not. Then the flags of the
last process stand for it, and the script is only searched for `--force-new-cluster`.
"""

from __future__ import annotations

import shlex
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import PurePosixPath
from typing import Final

from conclave.cluster.drivers.last_seen import Seen
from conclave.cluster.drivers.machines import launch as launches
from conclave.cluster.drivers.machines.launch import Launch
from conclave.cluster.drivers.machines.probe import Answers, Questions, mentions_force
from conclave.cluster.engine.etcd_log import ids_in
from conclave.cluster.engine.external.machine import Machine
from conclave.node.flags.errors import Refused, UsageError
from conclave.node.flags.flag import ParsedFlags
from conclave.node.flags.of_etcd import check_values, config_file_of, flags_in, flags_of

TLS_PREFIXES: Final = {"listen-client-urls": "", "listen-peer-urls": "peer-"}
TLS_FILES: Final = ("cert-file", "key-file", "trusted-ca-file")
SCRIPT_WORDS: Final = 2
"""A script is the first word of a command, or follows its shell."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Setup:
    """What is known about a member's next start."""

    questions: Questions
    """What a probe has to look at for it."""
    is_declared: bool = False
    """The next start was read. Else the last one stands for it."""
    is_known: bool = False
    """The flags were read, and its paths are known on the machine."""
    is_prepared: bool = False
    arguments: tuple[str, ...] = ()
    forced_by: str | None = None
    is_force_certain: bool = True
    runs_forced: bool = False
    """The present process has that flag, whatever the next start declares."""
    defect: str | None = None
    lasting_flags: tuple[str, ...] = ()
    """For `Seen.flags`."""


def setup_of(
    machine: Machine, answers: Answers, seen: Seen | None, ids: tuple[int, int] | None
) -> Setup:
    """The setup as far as some answers show it. Those to its questions may show more.

    Args:
        ids: those in the member's log, by which its process is found.
    """
    declared = launches.declared(machine.form, answers.sections.get("settings", ""))
    process = launches.running(answers)
    is_direct = declared is not None and declared.runs_etcd and declared.is_complete
    is_declared = is_direct and "script" not in answers
    launch = declared if is_declared else process or _remembered(seen)
    owner = declared if declared and declared.program else process
    questions = Questions(
        directory=machine.data_dir or None,
        mounts=tuple(filter(None, (seen.mount, seen.log_mount))) if seen else (),
        pid=_pid(answers, ids),
        program=_program(owner),
        arguments=_own_arguments(declared) if is_direct and declared else (),
        account=owner.account if owner else None,
        scripts=() if is_declared else _scripts(machine, declared),
    )
    setup = Setup(
        questions=questions,
        is_declared=is_declared,
        is_prepared=declared is not None and declared.is_prepared,
        defect=declared.defect if declared else None,
        runs_forced=process is not None and _has_force(process),
    )
    if launch is not None:
        try:
            setup = _with_flags(setup, launch, answers)
        except (Refused, UsageError) as error:
            setup = _refused(setup, error)
    return _with_scripts(setup, machine, answers, seen)


def _pid(answers: Answers, ids: tuple[int, int] | None) -> int | None:
    """Nothing is asked about a process that `check` has named."""
    for pid, _, head in (each.partition(" ") for each in answers.all("candidate")):
        if ids_in(bytes.fromhex(head)) == ids:
            return int(pid)
    found = answers.number("etcd")
    return None if found == answers.number("process", 1) else found


def _remembered(seen: Seen | None) -> Launch | None:
    return Launch(origin="its last process", arguments=seen.flags) if seen and seen.flags else None


def _program(launch: Launch | None) -> str | None:
    """The program, if it is a file of the machine."""
    if launch is None or launch.program is None or launch.mounts is not None:
        return None
    return launch.outside(launch.program) if "/" in launch.program else launch.program


def _own_arguments(launch: Launch) -> tuple[str, ...]:
    """A program of another name might ignore `--version`, and start the member."""
    is_etcd = PurePosixPath(launch.program or "").name == "etcd"
    return tuple(each for each in launch.arguments if is_etcd and "-version=" not in each)


def _has_force(launch: Launch) -> bool:
    with suppress(Refused, UsageError):
        if config_file_of(launch.arguments, launch.variables) is None:
            return flags_of(launch.arguments, launch.variables).switch("force-new-cluster")
    return False


def _scripts(machine: Machine, declared: Launch | None) -> tuple[str, ...]:
    words = []
    if declared is not None and declared.program and declared.mounts is None:
        words += [declared.program, *declared.arguments][:SCRIPT_WORDS]
    with suppress(ValueError):
        words += shlex.split(machine.commands.get("start", ""))[:SCRIPT_WORDS]
    return tuple(each for each in words if each.startswith("/"))


def _with_flags(setup: Setup, launch: Launch, answers: Answers) -> Setup:
    """Raises `Refused` or `UsageError` if etcd would refuse its command line."""
    if (named := config_file_of(launch.arguments, launch.variables)) is None:
        flags = flags_of(launch.arguments, launch.variables)
        setup = replace(setup, arguments=launch.arguments, is_force_certain=setup.is_declared)
        return _with_paths(setup, launch, flags, launch.origin)
    if (path := launch.outside(named)) is None:
        return setup
    questions = setup.questions._replace(config_file=path, files=(path,))
    setup = replace(setup, questions=questions, lasting_flags=(f"--config-file={path}",))
    if (content := answers.sections.get("config")) is None:
        return setup
    try:
        return _with_paths(setup, launch, flags_in(content, path), path)
    except (Refused, UsageError) as error:
        return _refused(setup, error)


def _refused(setup: Setup, error: Exception) -> Setup:
    return replace(setup, defect=f"etcd would refuse its configuration: {error}")


def _with_paths(setup: Setup, launch: Launch, flags: ParsedFlags, origin: str) -> Setup:
    # A program that is not named may be a script with a default of its own.
    default = f"{flags.text('name')}.etcd" if launch.program else None
    named, log_named = flags.text("data-dir") or default, flags.text("wal-dir")
    directory = launch.outside(named) if named else None
    log_directory = launch.outside(log_named) if log_named else None
    is_forced = flags.switch("force-new-cluster")
    files = {name: launch.outside(path) for name, path in _tls_files(flags).items()}
    lasting = {"data-dir": directory, "wal-dir": log_directory, "force-new-cluster": is_forced}
    questions = setup.questions._replace(
        directory=setup.questions.directory or directory,
        configured_directory=directory,
        log_directory=log_directory,
        files=(*setup.questions.files, *filter(None, files.values())),
        key_pairs=tuple(
            (certificate, key)
            for prefix in TLS_PREFIXES.values()
            if (certificate := files.get(f"{prefix}cert-file"))
            if (key := files.get(f"{prefix}key-file"))
        ),
    )
    # A container loses what it writes beside its volumes, and `data_dir` would stay unused.
    beside = (path for path in (named, log_named) if path and not launch.outside(path))
    stray = next((path for path in beside if "$" not in path), None)
    if stray and setup.is_declared and launch.mounts and setup.questions.directory:
        setup = replace(setup, defect=f"its directory {stray} is on no volume of its machine")
    try:
        check_values(flags)
    except Refused as error:
        setup = _refused(setup, error)
    return replace(
        setup,
        questions=questions,
        is_known=directory is not None and (log_directory is not None or not log_named),
        forced_by=origin if is_forced else None,
        lasting_flags=setup.lasting_flags or tuple(f"--{k}={v}" for k, v in lasting.items() if v),
    )


def _tls_files(flags: ParsedFlags) -> dict[str, str]:
    """By the names of their flags. etcd reads them only for a listener with TLS."""
    secure = [prefix for urls, prefix in TLS_PREFIXES.items() if "https://" in flags.text(urls)]
    names = (prefix + each for prefix in secure for each in TLS_FILES)
    return {name: flags.text(name) for name in names if flags.text(name)}


def _with_scripts(setup: Setup, machine: Machine, answers: Answers, seen: Seen | None) -> Setup:
    """Add what a search for `--force-new-cluster` finds in texts that cannot be parsed."""
    if setup.forced_by is not None and setup.is_force_certain:
        return setup
    is_in_script = "mentions_force" in answers and not setup.is_declared
    if is_in_script or mentions_force(machine.commands.get("start", "")):
        return replace(setup, forced_by="its start command", is_force_certain=True)
    if seen is not None and seen.script_had_force:
        return replace(setup, forced_by=None)
    return setup
