"""The commands that the generator reads from a hint."""

import pytest

from tests.sequences.operations.hints import commands_of
from tests.sequences.operations.shell import Violation


@pytest.mark.parametrize(
    ("hint", "commands"),
    [
        ("conclave down, then conclave up", ["conclave down", "conclave up"]),
        ("conclave replace n2, or conclave remove n2", ["conclave replace n2"]),
        ("conclave up, or conclave ls", ["conclave up"]),
        ("conclave up, conclave ls", ["conclave up"]),
        ("free space or repair the disk, then run the command again", ["conclave add"]),
        ("run the command again with --user root", ["conclave add --user root"]),
        ("run the command again with -c default", ["conclave add -c default"]),
        ("conclave snapshot restore FILE", ["conclave snapshot restore backup.db --yes"]),
    ],
)
def test_hint_gives_the_commands_of_its_first_alternative(hint, commands):
    assert commands_of(hint, "conclave add") == commands


def test_hint_without_a_command_is_a_violation():
    with pytest.raises(Violation, match="not a command"):
        commands_of("repair the cluster", "conclave add")
