"""The commands with which a refusal offers its candidates."""

import shlex

import click
import pytest

from conclave.cluster.model.errors import NotExact
from conclave.tools.cli.framework.candidates import add_commands
from conclave.tools.cli.framework.errors import failure_behind
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.program import conclave

SEVEN = {"revision": 7, "history": None, "source": None, "text": "before the gap"}


def refusal(line, *candidates, session=None):
    session = session or Session()
    session.arguments = tuple(shlex.split(line))
    ctx = click.Context(conclave)
    for word in session.arguments:
        if isinstance(ctx.command, click.Group) and (found := ctx.command.get_command(ctx, word)):
            ctx = click.Context(found, ctx, word, **found.context_settings)
    error = NotExact("unknown", hint="use --rev 7", data={"candidates": list(candidates)})
    add_commands(failure := failure_behind(error, session), ctx, session)
    return failure


@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("snapshot restore latest --at 10m --yes", "snapshot restore latest --yes --rev 7"),
        ("-vv -c a snapshot status --rev=9 'b c'", "-v -v -c a snapshot status 'b c' --rev 7"),
        ("snapshot save - --history h --from b", "snapshot save --from b --rev 7 -- -"),
        ("snapshot restore b --bump-revision", "snapshot restore b --bump-revision --rev 7"),
        ("kv get '' --prefix --at 1m --timeout 9s", "kv get '' --prefix --timeout 9s --rev 7"),
        ("kv get --at 1m -- --at", "kv get --rev 7 -- --at"),
        ("kv get 'a\nb' --at 1m", "kv get $'a\\012b' --rev 7"),
        ("kv get a --at 1m --user u:secret", "kv get a --user u --rev 7"),
        ("kv get a --user u:v --password secret", "kv get a --user u:v --rev 7"),
        ("kv restore --kind A --kind=-b -nc", "kv restore --kind A --kind=-b -n c --rev 7"),
        ("up 5 --from-snapshot b --no-share", "up 5 --from-snapshot b --no-share --rev 7"),
        ("run --from-snapshot b ls --at", "run --from-snapshot b --rev 7 -- ls --at"),
    ],
)
def test_command_is_the_typed_one_with_the_state_of_the_candidate(typed, offered):
    assert refusal(typed, SEVEN).choices == [f"conclave {offered}  # before the gap"]


def test_candidate_adds_its_source_and_its_history():
    failure = refusal("kv get a --at 1m", {**SEVEN, "history": "h2", "source": "/b c"})

    [candidate] = failure.data["candidates"]
    assert candidate["command"] == "conclave kv get a --from '/b c' --history h2 --rev 7"


def test_each_command_has_a_line_and_names_a_cluster_that_was_guessed(capsys):
    session = Session()
    session.chosen, session.is_implied = "prod", True

    other = {**SEVEN, "revision": 9, "text": "after it"}
    session.fail(refusal("snapshot save FILE --at 1m", SEVEN, other, session=session))

    assert capsys.readouterr().err.splitlines() == [
        "error: unknown",
        "  try: conclave snapshot save FILE -c prod --rev 7  # before the gap",
        "  try: conclave snapshot save FILE -c prod --rev 9  # after it",
    ]


def test_command_that_chooses_no_state_keeps_its_hint():
    failure = refusal("snapshot verify", SEVEN)

    assert (failure.choices, failure.hint) == ([], "use --rev 7")
