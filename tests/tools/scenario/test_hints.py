"""The hints of drills and searches have no secrets, and never lead to another cluster."""

from conclave.cluster.model.hints import Hint, command
from conclave.tools.scenario.run.cluster import after_deletion
from conclave.tools.scenario.secret.hiding import hidden_hint, hide_variables

SECRET = "it's a secret"


def test_secret_is_hidden_in_prose_arguments_and_options_before_they_are_quoted():
    hint = Hint(f"check {SECRET}: ", command("service.add", SECRET, probe=SECRET, trace=True))

    hidden = hidden_hint(hint, hide_variables({"TOKEN": SECRET}))

    assert "secret" not in str(hidden)
    assert hidden.commands[0].has_option("trace")


def test_command_on_a_deleted_cluster_is_dropped():
    assert not after_deletion(command("status"), "drill-7")
    assert not after_deletion(command("logs", "app").on("drill-7"), "drill-7")


def test_command_after_prose_does_not_reach_the_default_cluster():
    hint = Hint("add a node, or run ", command("kube.up"))

    left = after_deletion(hint, "drill-7").on("default")

    assert str(left) == "add a node, or run conclave kube up -c NAME"


def test_command_without_a_cluster_outlives_it():
    assert after_deletion(command("drill.ls"), "drill-7") == command("drill.ls")


def test_check_of_the_machine_outlives_the_cluster():
    assert after_deletion(command("doctor").on("drill-7"), "drill-7") == command("doctor")
