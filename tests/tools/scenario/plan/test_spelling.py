"""Drill files accept the options of the command line as keys."""

from __future__ import annotations

import click
import pytest

from conclave.tools.cli.program import conclave
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.file import read_drill, write_drill
from conclave.tools.scenario.plan.notation import fields_of, spellings_of
from conclave.tools.scenario.plan.step import STEP_TYPES, Command, DataStep


def drill_with(step: str) -> Drill:
    return read_drill(f"steps:\n  - {step}", "mine.yaml", {})


@pytest.mark.parametrize(
    ("template", "option", "key"),
    [
        ("link: {ways: all, KEYS}", "block: true", "blocked: true"),
        ("link: {ways: all, KEYS}", "dup: 5%", "duplicate: 5%"),
        ("slow: {nodes: n1, KEYS}", "disk-full: true", "disk: full"),
        ("slow: {nodes: n1, KEYS}", "disk-error: true, disk-full: false", "disk: error"),
        ("slow: {nodes: n1, KEYS}", "disk-full: false, cpu: 20%", "cpu: 20%"),
        ("slow: {nodes: n1, KEYS}", "clock-rate: 1.1", "clock_rate: 1.1"),
        ("kill: {nodes: n1, KEYS}", "power-loss: true", "power_loss: true"),
        ("kill: {nodes: n1, KEYS}", "restart-after: 1s", "restart_after: 1s"),
        ("partition: {groups: n1, KEYS}", "one-way: true", "one_way: true"),
        ("start: {nodes: n1, KEYS}", "no-wait: true", "wait: false"),
        ("slow: {nodes: n1, KEYS}", "disk_full: true", "disk: full"),
        ("exec: {command: x, KEYS}", "allow-failure: true", "allow_failure: true"),
        ("partition: {groups: n1, KEYS}", "majority-lost: true", "majority_lost: true"),
        ("heal\nbudget: {KEYS}", "unavailable-max: 2s", "unavailable_max: 2s"),
        ("heal\nservices: {a: {run: x}, b: {run: y, KEYS}}", "depends-on: a", "depends_on: a"),
    ],
)
def test_option_is_read_and_written_as_its_key(template: str, option: str, key: str) -> None:
    drill = drill_with(template.replace("KEYS", option))

    assert drill == drill_with(template.replace("KEYS", key))
    assert option not in write_drill(drill)


@pytest.mark.parametrize(
    ("step", "message"),
    [
        ("link: {ways: all, block: true, blocked: false}", "'blocked' cannot be combined with"),
        ("slow: {nodes: n1, disk-full: true, disk-error: true}", "combined with 'disk-full'"),
        ("slow: {nodes: n1, disk-full: full}", "slow.disk-full: expected true or false"),
        ("link: {ways: all, dup: often}", "mine.yaml:2: steps[0].link.dup: "),
        ("kill: {nodes: n1, block: true}", "unknown key 'block'"),
        ("link: {ways: all, blok: true}", "did you mean block?"),
        ("link: {nodes: all}", "block, blocked, corrupt, count, delay, dup, duplicate"),
        ("slow: {nodes: n1, disk_ful: true}", "did you mean disk-full?"),
        ("kill: {nodes: n1, power-los: true}", "did you mean power_loss?"),
        ("kill: {nodes: n1, power-loss: true, power_loss: false}", "cannot be combined"),
    ],
)
def test_mistake_names_the_spelling_in_the_file(step: str, message: str) -> None:
    with pytest.raises(BadDrill) as caught:
        drill_with(step)

    assert message in caught.value.message


@pytest.mark.parametrize(
    "name",
    [
        n
        for n, kind in STEP_TYPES.items()
        if issubclass(kind, Command) and not issubclass(kind, DataStep)
    ],
)
def test_step_accepts_every_option_of_its_command(name: str) -> None:
    command = conclave.get_command(click.Context(conclave), name)
    assert command is not None
    options = {
        word.removeprefix("--")
        for each in command.params
        for word in (*each.opts, *each.secondary_opts)
        if word.startswith("--") and each.expose_value
    }

    lacking = options - {*fields_of(STEP_TYPES[name]), *spellings_of(STEP_TYPES[name])}
    lacking -= {"user"}  # the supervisor keeps the login, so that no report has the password
    lacking -= {"dry-run", "yes"}  # a drill asks no questions

    assert lacking == ({"fault"} if name == "heal" else set())  # a file cannot know a fault's ID
