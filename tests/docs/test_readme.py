"""The README agrees with the package, the help and the guide, and stays a short page."""

from configparser import ConfigParser

from click.testing import CliRunner

from conclave.tools.cli.program import conclave
from tests.support.guide import ROOT, typed_commands

README = (ROOT / "README.md").read_text()


def test_readme_help_and_package_have_the_same_description():
    setup = ConfigParser()
    setup.read(ROOT / "setup.cfg")
    description = f"{setup['metadata']['description']}."

    shown = CliRunner().invoke(conclave, ["--help"]).output

    assert README.splitlines()[2] == description
    assert description in " ".join(shown.split())


def test_readme_shows_the_search_that_the_test_of_the_guide_runs():
    first = next(typed_commands((ROOT / "docs" / "guide" / "explore.md").read_text()))

    (shown,) = (each for each in typed_commands(README) if "a-whole-search" in each.needs)

    assert shown.command == first.command
    assert set(shown.output) <= set(first.output)


def test_readme_has_at_most_25_links():
    assert README.count("](") <= 25
