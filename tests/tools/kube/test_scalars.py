"""Values in manifests are read as kubectl and Helm read them."""

import json
import os
import subprocess
from itertools import product

import pytest

from conclave.tools.kube import NOWHERE
from conclave.tools.kube.errors import BadManifest
from conclave.tools.kube.manifests.documents import parse_objects
from conclave.tools.kube.manifests.read import read_source
from tests.support.control_plane import SEARCH_PATH, needs

YAML = "apiVersion: example.com/v1\nkind: Thing\nmetadata: {name: a}\nvalue: %s\n"
JSON = '{"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "a"}, "value": %s}'
VALUES = {
    "1e+06": 1_000_000,
    "1.00068e+09": 1_000_680_000,
    "[1.0, 1., -0.0, 1E3, .5, 1_0.2_5]": [1, 1, 0, 1000, 0.5, 10.25],
    "[0644, 0o17, 0x1F, -0b11, 1_000, +1, 08]": [0o644, 15, 31, -3, 1000, 1, 8],
    "9223372036854775807": 2**63 - 1,
    "9223372036854775808": 2.0**63,
    "1234567890123456789.0": 1234567890123456800,
    "[1e999, 0x10000000000000000, 1.2.3, 1e]": ["1e999", "0x10000000000000000", "1.2.3", "1e"],
    "[y, N, yes, Off, TRUE, yEs]": [True, False, True, False, True, "yEs"],
    "[~, null, NULL, nULL, '', 'null']": [None, None, None, "nULL", "", "null"],
    "[2024-01-02, 12:30, 1:30.5, =, <<]": ["2024-01-02", "12:30", "1:30.5", "=", "<<"],
    "['1e6', \"y\"]": ["1e6", "y"],
    "|-\n  1e6": "1e6",
    "[!!str 1, !!int '1', !!float 1, !!bool y, !!null '']": ["1", 1, 1, True, None],
    "[! 1, !own 1, !!timestamp 2024-01-02]": ["1", "1", "2024-01-02"],
    "[!!binary aGk=, !!binary /w==]": ["hi", "\ufffd"],
    "!!binary |\n  aG\n  k=": "hi",
    "[!!set {a}, !!omap [a: 1], !own {a: 1}]": [{"a": None}, [{"a": 1}], {"a": 1}],
    "{on: a, n: b, 'y': c, 0x10: d}": {"true": "a", "false": "b", "y": "c", "16": "d"},
    "{1: a, true: b}": {"1": "a", "true": "b"},
    "{1.5: a, 2.0: b, 1e6: c, .inf: d}": {"1.5": "a", "2": "b", "1e+06": "c", ".inf": "d"},
    "{0.1234567891: a, 1e40: b}": {"0.12345679": "a", ".inf": "b"},
    "{a: {b: 1}, a: {c: 2}}": {"a": {"c": 2}},
    "{a: 1, <<: {a: 2, b: 2}, b: 3}": {"a": 2, "b": 3},
    "{<<: [{a: 1}, {a: 2, b: 2}], '<<': 3}": {"a": 1, "b": 2, "<<": 3},
    "[&a {b: 1}, {<<: *a, c: 2}]": [{"b": 1}, {"b": 1, "c": 2}],
    "[&a 1, &a 1e6, *a, {*a : b}]": [1, 1_000_000, 1_000_000, {"1e+06": "b"}],
}
REFUSED = {
    ".inf": "JSON has no such number",
    "-.Inf": "JSON has no such number",
    ".nan": "JSON has no such number",
    "!!int 1.5": "not a valid !!int",
    "!!bool 1": "not a valid !!bool",
    "!!float a": "not a valid !!float",
    "!!null a": "not a valid !!null",
    "!!binary a": "not a valid !!binary",
    "{~: a}": "not a valid key",
    "{9223372036854775808: a}": "not a valid key",
    "{[a]: b}": "a key cannot be a list or a map",
    "{<<: 1}": "needs a map",
    "*a": "anchor 'a' is not defined",
}
JSON_NUMBERS = "[1e6, 1.0, 1.5, 1E+2, 1e-7, 1e21, 9223372036854775807, 9223372036854775808]"
NUMBERS = """
    0 00 7 017 08 019 0_7 1_000 1__0 1_ _1 0o17 0O17 0o8 0o 0x1f 0X1F 0x_f 0xg 0x 0x1p4 0b11 0B11
    0b2 0b 0b-1 0b+1 1. 1.0 1.50 01.5 .5 .5_0 .5__0 ._5 .5e1 .5e1_0 .e1 . 1e3 1E3 1e+06 1e-3 1.e3
    1e0_3 1e e3 1e1.5 1.5e300 1e999 .1e999 1e-999 1e5 1e-4 1e-5 1e15 1e20 1e21 0.1 123456.7
    123456789.0 16777217.0 3.4e38 9007199254740993 9007199254740993.0 9223372036854775807
    18446744073709551616 0x7fffffffffffffff 0x10000000000000000 02000000000000000000000
    1:30 1:30.5 190:20:30 1,000 1.2.3 500m 1Gi 2024-01-02 2024-1-2T3:04:05Z inf nan .iNf ١٢
"""
WORDS = "y n yes no on off true false null t f nil none"


def spellings():
    found = ["".join(each) for each in product(("", "+", "-"), NUMBERS.split())]
    for word in WORDS.split():
        found += [word, word.upper(), word.title(), word.title().swapcase()]
    return found


def read(text):
    (found,) = parse_objects(text, "a.yaml")
    return found["value"]


def run_kubectl(text):
    return subprocess.run(
        ["kubectl", "label", "--local", "-f", "-", "a=b", "-o", "json"],
        input=text,
        env=os.environ | {"PATH": SEARCH_PATH, "KUBECONFIG": str(NOWHERE)},
        capture_output=True,
        encoding="utf-8",
        check=False,
    )


def read_by_kubectl(text):
    """The API server takes a number for an integer if it is written so, and fits in 64 bits."""

    def integer(digits):
        return int(digits) if -(2**63) <= int(digits) < 2**63 else float(digits)

    result = run_kubectl(text)
    assert result.returncode == 0, result.stderr
    return json.loads(result.stdout, parse_int=integer)["value"]


def exact(value):
    """In Python, 1 == 1.0 == True."""
    return json.dumps(value, sort_keys=True)


@pytest.mark.parametrize(("written", "value"), VALUES.items())
def test_value_is_read_as_in_go(written, value):
    assert exact(read(YAML % written)) == exact(value)


@pytest.mark.parametrize(("written", "message"), REFUSED.items())
def test_invalid_value_is_explained_with_its_line(written, message):
    with pytest.raises(BadManifest, match=f"a.yaml .*{message}.* line 4"):
        read(YAML % written)


def test_whole_number_in_json_is_an_integer():
    assert exact(read(JSON % "[1e6,\t1.0, 1.5]")) == "[1000000, 1, 1.5]"


def test_endless_digits_are_text():
    assert read(YAML % ("9" * 5000)) == "9" * 5000


def test_deep_nesting_is_refused():
    with pytest.raises(BadManifest, match="depth"):
        read(YAML % ("[" * 5000 + "]" * 5000))


@needs("helm", "kube-apiserver")
def test_large_number_of_a_chart_is_an_integer(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", SEARCH_PATH)
    (tmp_path / "templates").mkdir()
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}")
    (tmp_path / "values.yaml").write_text("{priority: 1000000, user: 1000680000}")
    (tmp_path / "templates/a.yaml").write_text(
        YAML % "[{{ .Values.priority }}, {{ .Values.user }}]"
    )

    (found,) = read_source(str(tmp_path))

    assert exact(found["value"]) == "[1000000, 1000680000]"


@needs("kubectl")
@pytest.mark.parametrize("form", ["%s", "%s: a"], ids=["value", "key"])
def test_kubectl_reads_each_spelling_alike(form):
    written = [form % each for each in spellings() if form == "%s" or each.lower() != "null"]
    text = YAML % "".join(f"\n- {each}" for each in written)

    ours = dict(zip(written, map(exact, read(text)), strict=True))

    assert ours == dict(zip(written, map(exact, read_by_kubectl(text)), strict=True))


@needs("kubectl")
def test_kubectl_agrees_with_the_table():
    text = YAML % "".join(f"\n- {each}" for each in VALUES)

    assert list(map(exact, read_by_kubectl(text))) == list(map(exact, VALUES.values()))


@needs("kubectl")
def test_kubectl_reads_numbers_in_json_alike():
    assert exact(read(JSON % JSON_NUMBERS)) == exact(read_by_kubectl(JSON % JSON_NUMBERS))


@needs("kubectl")
def test_kubectl_refuses_the_invalid_values_too():
    assert [each for each in REFUSED if run_kubectl(YAML % each).returncode == 0] == []
