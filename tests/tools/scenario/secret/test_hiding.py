"""Secrets are hidden in any form and in parts, and other text stays readable."""

import json
import shlex
import textwrap
from base64 import b64encode
from urllib.parse import quote

import pytest

from conclave.tools.scenario.plan.file import read_drill
from conclave.tools.scenario.run.secret import secrets_of
from conclave.tools.scenario.secret.hiding import Secrets, hide_variables
from tests.support.planted import PLANTED, leaks

FORMS = {
    "json": json.dumps,
    "json in json": lambda text: json.dumps(json.dumps(text, ensure_ascii=False)),
    "repr": repr,
    "bytes": lambda text: repr(text.encode()),
    "shell": shlex.quote,
    "url": quote,
    "base64": lambda text: b64encode(text.encode()).decode(),
    "wrapped": lambda text: textwrap.fill(text, 23),
    "cut": lambda text: f"{text[:29]}... ...{text[-19:]}",
    "cut by the proxy": lambda text: f'"{text[:17]}…" "…{text[9:31]}…"',
}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("name", PLANTED)
def test_no_form_of_a_secret_keeps_eight_characters(name, form):
    value = PLANTED[name]
    as_variable, in_secret = Secrets(((name, value),)), Secrets(values=frozenset({(name, value)}))
    texts = [FORMS[form](f"{'=' * offset}{value}@db") for offset in range(12)]
    in_uri = Secrets(values=frozenset({("uri", f"postgres://app:{quote(value, safe='')}@db/a")}))
    in_json = Secrets(values=frozenset({("config", json.dumps({"db": {"password": value}}))}))

    for secrets in (as_variable, in_secret, in_uri, in_json):
        hidden = list(map(secrets.hide, texts))
        assert leaks("\n".join(hidden), {name: value}) == []
        assert list(map(secrets.hide, hidden)) == hidden


def test_part_of_a_huge_value_is_hidden():
    value = "".join(f"{number * 2654435761 % 2**32:08x}" for number in range(20_000))

    assert hide_variables({"A": value})(f"<{value[77_001:77_021]}>") == "<${A}>"


@pytest.mark.parametrize(
    ("name", "value", "text"),
    [
        ("URL", "postgresql://shop:x7Gq2kPz9@db1.default.svc", "postgresql://web.default.svc"),
        ("KEY_PREFIX", "/services/orders", "/services/other"),
        ("IMAGE", "example.com/team/operator:v1.2", "deployments/default/operator"),
        ("DB_PASSWORD", "my-password-1", "data.password"),
    ],
)
def test_ordinary_words_of_a_value_stay_readable(name, value, text):
    assert hide_variables({name: value})(text) == text


def test_values_that_begin_alike_keep_their_names():
    hide = hide_variables({"A": "x7Gq2kPz9", "B": "x7Gq2kPz9/Zr4"})

    assert hide("x7Gq2kPz9/other x7Gq2kPz9/Zr4") == "${A}/other ${B}"


@pytest.mark.parametrize(
    ("key", "value", "is_hidden"),
    [
        ("password", "sunshine", True),
        ("url", "db.default.svc:5432", True),
        ("username", "postgres", False),
        ("port", "5432", False),
        ("host", "cluster1-rw", False),
    ],
)
def test_value_of_a_secret_is_hidden_unless_it_is_public(key, value, is_hidden):
    secrets = Secrets(values=frozenset({(key, value)}), object_names=frozenset({"cluster1-rw-0"}))

    assert secrets.hide(value) == ("(hidden)" if is_hidden else value)


@pytest.mark.parametrize(("name", "form"), [("CI_JOB_TOKEN", "{}"), ("ETCDCTL_USER", "root:{}")])
def test_inherited_credential_is_hidden_without_a_variable_in_the_file(monkeypatch, name, form):
    monkeypatch.setenv(name, form.format("x7Gq2kPz9"))

    assert secrets_of(read_drill("steps: [heal]", "a.yaml", {})).hide("x7Gq2kPz9") == "(hidden)"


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
    hide = hide_variables({"TOKEN": "correct-horse-battery-staple"})

    assert hide(text) == shown


@pytest.mark.parametrize(
    ("text", "shown"),
    [('a="…battery-staple b"', 'a="…${TOKEN} b"'), ('a="…horse-battery…"', 'a="…${TOKEN}…"')],
)
def test_value_without_its_beginning_is_hidden(text, shown):
    assert hide_variables({"TOKEN": "correct-horse-battery-staple"})(text) == shown


@pytest.mark.parametrize(
    "text", ["metadata.finalizers", "addFinalizer", '"semifinal…"', '"…lizers"', "${STEP}"]
)
def test_plain_word_is_not_hidden_in_other_words(text):
    assert hide_variables({"STEP": "finalizer", "UNIT": "step"})(text) == text


@pytest.mark.parametrize("value", ["finalizer", "hunter2"])
@pytest.mark.parametrize(
    "form", ["a/{}.b", r"a\n{}", r"\x0a{}", r"\u003d{}", "a%3D{}", "\x1b[1;31m{}", r"\u001b[1m{}"]
)
def test_word_is_hidden_after_a_sign_or_an_escape(value, form):
    assert hide_variables({"A": value})(form.format(value)) == form.format("${A}")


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
    hide = hide_variables({name: value, "B": value})

    assert hide(form.format(value)) == form.format("${B}")
