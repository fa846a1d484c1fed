"""The hints that name etcdctl."""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
WITHOUT_ENDPOINTS = re.compile(
    r"(?<!that )etcdctl (--user|alarm|auth|compact|defrag|member|move-leader|role)\b"
)
"""A mention, as in "the settings that etcdctl member add printed", is no command to paste."""


def texts_in(path):
    nodes = list(ast.walk(ast.parse(path.read_text())))
    docstrings = {each.value for each in nodes if isinstance(each, ast.Expr)}
    constants = (e for e in nodes if isinstance(e, ast.Constant) and e not in docstrings)
    return [each.value for each in constants if isinstance(each.value, str)]


@pytest.mark.parametrize("topic", ["diagnosis", "engine", "members", "model", "repair"])
def test_no_etcdctl_command_would_reach_the_default_endpoint(topic):
    texts = [text for path in (ROOT / "cluster" / topic).rglob("*.py") for text in texts_in(path)]

    assert texts
    assert [each for each in texts if WITHOUT_ENDPOINTS.search(each)] == []
