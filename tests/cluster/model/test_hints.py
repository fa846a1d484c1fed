"""A hint does not lead to another cluster, or delete data."""

import pytest

from conclave.cluster.model.hints import for_cluster, for_repetition


@pytest.mark.parametrize(
    "hint",
    [
        "conclave down{}, then conclave up{}",
        "free space or repair the disk, then conclave start n2{}",
        "conclave replace n2 --user root{}",
        "conclave up --timeout 60s{}",
        "conclave up -c copy, then conclave snapshot restore FILE -c copy",
        "for a cluster: conclave rm NAME; for a service: conclave service rm NAME",
    ],
)
def test_commands_name_the_cluster_unless_they_name_one(hint):
    plain = hint.replace("{}", "")

    assert for_cluster("shop", plain) == hint.replace("{}", " -c shop")
    assert for_cluster("default", plain) == plain


def test_ephemeral_cluster_is_saved_before_it_is_stopped():
    restart = for_cluster("shop", "conclave down, then conclave up", is_ephemeral=True)

    assert restart.startswith("conclave snapshot save FILE -c shop, then conclave down -c shop, ")
    for hint in ("conclave status", "conclave down, or conclave rm --force"):
        assert for_cluster("default", hint, is_ephemeral=True) == hint


@pytest.mark.parametrize(
    ("hint", "named"),
    [
        ("run the same command again", "run the same command again with -c default"),
        ("run the command again with --user x", "run the command again with -c default --user x"),
        (
            "conclave down, then rerun this command",
            "conclave down, then rerun this command with -c default",
        ),
        ("run the command again with -c shop", "run the command again with -c shop"),
    ],
)
def test_repeated_command_names_its_cluster(hint, named):
    assert for_repetition("default", hint) == named
