"""Which `${NAME}` belongs to the drill, and which to the shell that runs its command."""

import json
import subprocess

import pytest

from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.file import read_drill, write_drill
from conclave.tools.scenario.plan.service import settings_of
from conclave.tools.scenario.plan.variable import for_shell, variables_in


def drill_with(command, **variables):
    return read_drill(json.dumps({"steps": [{"exec": command}]}), "a.json", variables)


@pytest.mark.parametrize(
    ("command", "printed"),
    [
        ("for i in 1 2; do echo ${i}${TOKEN}; done", "1t 2t"),
        ("n=1; n=$((${n} + 1)); echo ${n}", "2"),
        ("key=$(echo a) && echo ${key}", "a"),
        ("echo a b | while read -r x y; do echo ${y}${x}; done", "ba"),
        ("echo $${WEB_PORT} ${TOKEN}", "80 t"),
        ("echo '$${TOKEN}'", "${TOKEN}"),
    ],
)
def test_shell_gets_its_own_variables_also_in_a_replay(command, printed):
    drill = drill_with(command, TOKEN="t")
    replayed = read_drill(write_drill(drill), "a.yaml", {"TOKEN": "t"})

    for (step,) in (drill.steps, replayed.steps):
        environment = {"WEB_PORT": "80"} | variables_in(step)
        words = ["/bin/sh", "-c", for_shell(step.command)]
        assert subprocess.check_output(words, env=environment, text=True).split() == printed.split()


@pytest.mark.parametrize(
    "command", ["echo ${TOKEN}", "TOKEN=${TOKEN} serve; true", "curl 'x?TOKEN=1&a=${TOKEN}'"]
)
def test_variable_that_nothing_sets_is_refused_and_the_escape_is_named(command):
    with pytest.raises(BadDrill, match="variable TOKEN is not set") as raised:
        drill_with(command)

    assert "$${TOKEN}" in raised.value.hint


def test_escape_works_in_commands_and_values_of_a_service():
    text = "steps: [heal]\nservices: {web: {run: 'serve $${A}', env: {B: '$${A} ${C}'}}}"

    settings = settings_of("web", read_drill(text, "a.yaml", {"C": "$${D}"}).services["web"])

    assert (settings.run[-1], settings.environment["B"]) == ("serve ${A}", "${A} $${D}")
