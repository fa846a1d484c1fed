"""Hints are values, and are rendered for one cluster."""

import shlex

import pytest

from conclave.cluster.model.errors import Conflict, error_from
from conclave.cluster.model.hints import Hint, again, command, either, then


@pytest.mark.parametrize(
    ("hint", "text"),
    [
        (command("start", "n2"), "conclave start n2 -c default"),
        (command("restart", "all", rolling=True), "conclave restart all --rolling -c default"),
        (command("alarm.disarm", force=False), "conclave alarm disarm -c default"),
        (command("kv.get", "-k", from_="a b"), "conclave kv get --from 'a b' -c default -- -k"),
        (command("snapshot.restore", "-"), "conclave snapshot restore - -c default"),
        (command("connect", user="root"), "conclave connect default --user root"),
        (command("connect", endpoints="URL"), "conclave connect default --endpoints URL"),
        (command("status", endpoints="URL"), "conclave status --endpoints URL"),
        (command("drill.service", "app"), "conclave drill service app -c default"),
        (command("rm", "other"), "conclave rm other"),
        (command("ls"), "conclave ls"),
        (command("up", help=True), "conclave up --help"),
        (command("down").on("other"), "conclave down -c other"),
        (Hint("see `conclave up`"), "see `conclave up`"),
        (again(user="root"), "run the command again with --user root"),
        (either("", "wait", None, command("heal")), "wait, or conclave heal -c default"),
    ],
)
def test_hint_names_its_cluster(hint, text):
    assert str(hint.on("default")) == text


def test_text_of_a_user_stays_one_argument():
    key = "x; conclave down $(id) 'y"

    assert shlex.split(str(command("kv.get", key).on("a")))[3:] == [key, "-c", "a"]


def test_repetition_names_a_cluster_that_was_chosen_implicitly():
    assert str(again().repeating_on("prod")) == "run the command again with -c prod"


def test_ephemeral_cluster_is_saved_once_before_it_is_stopped():
    hint = then(command("down"), command("up")).on("a", is_ephemeral=True)

    assert [each.method for each in hint.commands] == ["snapshot.save", "down", "up"]
    assert hint.on("a", is_ephemeral=True) == hint


def test_hint_of_an_error_crosses_a_socket_as_a_value():
    hint = then("free space", command("start", "n2", timeout="5s"))

    assert error_from(Conflict("full", hint=hint).document()).advice == hint


def test_down_that_names_its_ephemeral_cluster_is_saved_too():
    named = command("down").on("a")

    assert named.on("a", is_ephemeral=True).commands[0].method == "snapshot.save"
    assert named.on("b", is_ephemeral=True) == named
