"""The values of a cluster's keys are found in what programs print."""

import json
from base64 import b64encode
from random import Random

import pytest

from conclave.tools.scenario.secret.stored import StoredValues

TOKEN = "Zq7vK2pXw9Lm4Rt8"
LONG = Random(1).randbytes(500).hex()
CONFIG = {
    "padding": "x " * 40,
    "host": "postgres",
    "password": "hunter2",
    "greeting": "to be a bee",
}


@pytest.fixture(scope="module")
def values():
    stored = {
        "config/db": TOKEN,
        "config/app": json.dumps(CONFIG),
        "config/pin": "4711",
        "config/quoted": 'say "wh&at"',
        "config/long": LONG,
        "config/binary": "\0\x02\x28a string of forty bytes within a message\x12\0",
        "config/on": "true",
        "jobs/leader": "worker-1",
        "jobs/last": "nightly-export",
        "jobs/nightly-export": "available",
    }
    found = StoredValues()
    found.add(stored.items(), ["worker-1"])
    return found


@pytest.mark.parametrize(
    "printed",
    [
        TOKEN,
        b64encode(TOKEN.encode()).decode(),
        json.dumps(CONFIG),
        "hunter2",
        "to be a bee",
        "4711",
        r"say \"wh&at\"",
        LONG,
        LONG[:20],
        "a string of forty bytes within a message",
    ],
)
def test_value_is_hidden(values, printed):
    assert values.hide(f"got <{printed}>.") == "got <(hidden)>."


@pytest.mark.parametrize(
    "text", ["it is true", "worker-1 runs nightly-export on postgres", "port 47110 is unavailable"]
)
def test_names_and_usual_words_stay(values, text):
    assert values.hide(text) == text
