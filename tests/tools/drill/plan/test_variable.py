"""Which `${NAME}` belongs to the drill, and which to the shell that runs its command."""

import json
import subprocess

import pytest

from conclave.tools.drill.errors import BadDrill
from conclave.tools.drill.plan.file import read_drill, write_drill
from conclave.tools.drill.plan.service import settings_of
from conclave.tools.drill.plan.variable import disguise, disguise_cut, for_shell, variables_in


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


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ('put "user=a token=correct-horse-bat…"', 'put "user=a token=${TOKEN}…"'),
        ('"corr…" and "correct-horse-battery-staple"', '"${TOKEN}…" and "${TOKEN}"'),
        ('"Y29ycmVjdC1ob3JzZS1i…"', '"${TOKEN}…"'),
        ('"correct answer…", "correct"', '"correct answer…", "correct"'),
    ],
)
def test_value_that_is_cut_short_is_hidden_too(text, shown):
    hide = disguise_cut({"TOKEN": "correct-horse-battery-staple"}, "…")

    assert hide(text) == shown


@pytest.mark.parametrize(
    ("text", "shown"),
    [('a="…battery-staple b"', 'a="…${TOKEN} b"'), ('a="…horse-battery…"', 'a="…${TOKEN}…"')],
)
def test_value_without_its_beginning_is_hidden(text, shown):
    assert disguise_cut({"TOKEN": "correct-horse-battery-staple"}, "…")(text) == shown


@pytest.mark.parametrize(
    "text", ["metadata.finalizers", "addFinalizer", '"semifinal…"', '"…lizers"', "${STEP}"]
)
def test_plain_word_is_not_hidden_in_other_words(text):
    assert disguise_cut({"STEP": "finalizer", "UNIT": "step"}, "…")(text) == text


@pytest.mark.parametrize("value", ["finalizer", "hunter2"])
@pytest.mark.parametrize(
    "form", ["a/{}.b", r"a\n{}", r"\x0a{}", r"\u003d{}", "a%3D{}", "\x1b[1;31m{}", r"\u001b[1m{}"]
)
def test_word_is_hidden_after_a_sign_or_an_escape(value, form):
    assert disguise({"A": value})(form.format(value)) == form.format("${A}")


@pytest.mark.parametrize(
    ("name", "value", "form"),
    [
        ("A", "finalizer", "a_{}2"),
        ("A", "hunter22", "a{}b"),
        ("A", "kXbQwzPa", "a{}b"),
        ("A", "correcthorsebattery", "a{}b"),
        ("DB_PASSWORD", "sunshine", "a{}b"),
        ("api_token", "sunshine", "a{}b"),
    ],
)
def test_secret_is_hidden_inside_other_text(name, value, form):
    hide = disguise({name: value, "B": value})

    assert hide(form.format(value)) == form.format("${B}")
