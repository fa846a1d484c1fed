"""The lines of values in TOML."""

import tomllib

import pytest

from conclave.tools.scenario.plan.toml_lines import value_lines


@pytest.mark.parametrize(
    "value",
    [
        *('""', "''", r'"\"#\\"', r"'\'", '"""a\\\n""b"""""', "'''\n[a]''''", '""""""'),
        *("1979-05-27 07:32:00Z", "+1.5e-3", "{}", "[[], [1, # ]\n2,],\r\n]", "{a.b = [{c = 1}]}"),
    ],
)
def test_key_is_found_after_any_value(value):
    text = f'[[t]]\n[[ t ]]\na = {value} # "\r\n[t . "\\u0075.v"]\nb = 1'
    assert tomllib.loads(text)["t"][1]["u.v"]["b"] == 1

    assert value_lines(text)["t", 1, "u.v", "b"] == text.count("\n")
