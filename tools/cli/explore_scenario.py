"""Reads the scenario of `conclave explore` from its file, or from a program and options."""

from __future__ import annotations

import os
import shlex
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import click
import msgspec

from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.service_settings.command import shell_variables
from conclave.cluster.model.service_settings.settings import PORT
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.drill.library import NAMES
from conclave.tools.explore.backend.choose import check_settings
from conclave.tools.explore.backend.workspace import OF_CLUSTER, Workspace
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.waits import READY_MS
from conclave.tools.explore.plan.scenario import (
    from_drill,
    from_drill_with_test,
    from_one_shot,
    from_program,
    from_test,
)
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.drill import KubernetesPlan
from conclave.tools.scenario.plan.file import load_drill
from conclave.tools.scenario.plan.notation import DURATION
from conclave.tools.scenario.plan.position import naming_lines
from conclave.tools.scenario.plan.service import ReadyPlan, ServicePlan
from conclave.tools.scenario.plan.step import Exec, Expect, Step, Test
from conclave.tools.scenario.run.secret import naming_variables
from conclave.tools.settings.service_declaration import check_keys
from conclave.tools.settings.shell_command import shell_command
from conclave.tools.terminal.shell_words import as_argument, shell_line, shell_word

OF_PROGRAM: Final = ("scenario", "setup", "expect", "ready", "ready_timeout", "step_timeout")
"""Options that stand for the keys of a file."""
FROM_SNAPSHOT: Final = "from-snapshot"


def scenario_of(
    file: str | None, program: Sequence[str], options: Mapping[str, Any], workspace: Workspace
) -> Scenario:
    """Return the scenario of a file, a program or a test. The options have at most one test.

    Raises:
        BadDrill, Failure, click.UsageError: there is none, or it cannot work.
    """
    if (file is not None and program) or (file is None and not (program or options["test"])):
        raise click.UsageError("specify either a FILE, or a PROGRAM after --, or --test COMMAND")
    if options["test"] and options["scenario"] is not None:
        raise click.UsageError("--test and --scenario cannot be used together")
    if options["etcd_path"] and options["engine"] != "etcd":
        raise click.UsageError("--etcd requires --engine etcd")
    given = {"engine": options["engine"], "etcd": options["etcd_path"]}
    settings = {name: value for name, value in given.items() if value}
    if file is None:
        return _of_program(program, options, settings)
    _require_scenario_file(file)
    for name in OF_PROGRAM:
        if options[name] is not None and not (options["test"] and name == "step_timeout"):
            raise click.UsageError(
                f"--{name.replace('_', '-')} requires a PROGRAM and cannot be used with a FILE"
            )
    return _of_file(Path(file), workspace.file_variables(), settings, options)


def command_line(
    file: str | None, program: Sequence[str], options: Mapping[str, Any], *more: str
) -> str:
    """Return a command with the same scenario, and with more options."""
    words = ["conclave", "explore", *([as_argument(file)] if file else [])]
    if options["kube"]:
        words.append("--kube")
    if options["show_values"]:
        words.append("--show-values")
    for key in ("test", "properties", "fail_on", "allow_error", "accept"):
        words += (word for text in options[key] for word in _option(key.replace("_", "-"), text))
    for key in ("engine", "etcd_path", *OF_PROGRAM):
        if (value := options[key]) is not None:
            option = key.removesuffix("_path").replace("_", "-")
            words += _option(option, value if isinstance(value, str) else DURATION.write(value))
    return shell_line([*words, *more, *(["--", *program] if program else [])])


def _option(name: str, value: str) -> list[str]:
    """As a word of its own, the value `--` would end the options."""
    return [f"--{name}={value}"] if value.startswith("-") else [f"--{name}", value]


def _of_file(
    path: Path,
    variables: Mapping[str, str],
    settings: Mapping[str, str],
    options: Mapping[str, Any],
) -> Scenario:
    test = _test_of(options)
    try:
        drill = load_drill(path, variables, kubernetes=options["kube"], needs_steps=not test)
    except BadDrill as error:
        if (name := error.data.get("variable")) in OF_CLUSTER:
            error.advice = Hint(f"write ${name} without braces: each run has its own cluster")
        raise
    with naming_variables(drill), naming_lines(path, variables):
        if drill.cluster and FROM_SNAPSHOT in drill.cluster.settings and not options["show_values"]:
            raise BadDrill(
                "the findings of a search quote values, which would be those of the snapshot",
                hint="add --show-values, or write test data in 'setup'",
                data={"key": f"cluster.settings.{FROM_SNAPSHOT}"},
            )
        scenario = (
            from_drill_with_test(drill, test, settings) if test else from_drill(drill, settings)
        )
        check_settings(scenario)
    return scenario


def _test_of(options: Mapping[str, Any]) -> Test | None:
    if not options["test"]:
        return None
    shell_command(options["test"][0])  # raises if the shell cannot read it
    return Test(command=options["test"][0], **_limit(options))


def _limit(options: Mapping[str, Any]) -> dict[str, Any]:
    return {} if options["step_timeout"] is None else {"timeout_ms": options["step_timeout"]}


def _require_scenario_file(file: str) -> None:
    if file.lower().endswith(".py"):
        as_program = command("explore", "--", "python3", as_argument(file))
        raise Failure(
            f"{file} is not a scenario: explore does not run Python drills",
            code=Exit.USAGE,
            cause="a scenario in Python is a test that calls conclave_cluster.explore",
            hint=Hint("if it is your program: ", as_program),
        )
    if not os.path.exists(file):
        is_built_in = file in NAMES
        raise Failure(
            f"{file} is a built-in drill, not a scenario"
            if is_built_in
            else f"file {file} not found",
            code=Exit.USAGE,
            cause="FILE is a drill file with your services, and without faults",
            hint=command("drill.run", file) if is_built_in else command("explore", help=True),
        )


def _of_program(
    program: Sequence[str], options: Mapping[str, Any], settings: Mapping[str, str]
) -> Scenario:
    """Return the scenario of a server, of a program that exits by itself, or of a test alone."""
    if program and not options["setup"]:  # it may build the program
        _require_program(program[0])
    limit = _limit(options)
    setup = [Exec(command=options["setup"])] if options["setup"] else []
    check = Expect(command=options["expect"], **limit) if options["expect"] else None
    plan = ServicePlan(run=shlex.join(program))
    kubernetes = KubernetesPlan() if options["kube"] else None
    steps = dict[str, Step]()
    if test := _test_of(options):
        steps["the test"] = test
    elif options["scenario"] is not None:
        steps["the scenario"] = Exec(command=options["scenario"], **limit)
    is_server = bool(program and steps)
    steps |= {} if check is None else {"the expectation": check}
    if not is_server:
        if options["ready"] or options["ready_timeout"]:
            option = "--ready" if options["ready"] else "--ready-timeout"
            raise click.UsageError(f"{option} requires --scenario or --test, and a PROGRAM")
        if test:
            return from_test(steps, settings, setup=setup, kubernetes=kubernetes)
        return from_one_shot(
            plan, settings, setup=setup, check=check, kubernetes=kubernetes, **limit
        )
    ready_ms = options["ready_timeout"] or READY_MS
    if options["ready"]:
        ready = ReadyPlan(**check_keys(options["ready"]), timeout_ms=ready_ms)
        plan = msgspec.structs.replace(plan, ready=ready)
    elif options["ready_timeout"] and PORT not in plan.run:
        raise click.UsageError("--ready-timeout requires --ready, or {port} in PROGRAM")
    return from_program(
        plan, steps, settings, setup=setup, kubernetes=kubernetes, ready_ms=ready_ms
    )


def _require_program(word: str) -> None:
    is_assignment = word.partition("=")[0].isidentifier() and "=" in word
    if is_assignment or word == "conclave" or shutil.which(word, path=shell_variables()["PATH"]):
        return
    if " " in word:
        cause, hint = (
            "the program and its arguments were passed as a single argument",
            f"for a shell command: -- sh -c {shell_word(word)}",
        )
    elif not os.path.isfile(word):
        cause, hint = "program not found", "check the program's name and your PATH"
    elif os.access(word, os.X_OK):
        cause, hint = "the file exists, but is not on PATH", f"write {shell_word(f'./{word}')}"
    else:
        cause, hint = "the file is not executable", f"chmod +x {shell_word(as_argument(word))}"
    raise Failure(f"cannot run {word!r}", code=Exit.USAGE, cause=cause, hint=hint)
