"""The help of `conclave kube`."""

from tests.support.command import RunConclave


def test_help_lists_commands_for_drill_files_separately(run: RunConclave) -> None:
    listing = run("kube", "--help").stdout.partition("\nCommands:\n")[2]

    usual, for_drills = (
        [line.split()[0] for line in section.splitlines() if line]
        for section in listing.split("Commands for drill files:\n")
    )

    assert usual == ["down", "env", "kubectl", "pod", "scenario", "up"]
    assert for_drills == ["exec", "probe"]
