"""The newcomer of the guides' tests accepts only the verdict that a page shows."""

import pytest
import yaml

from conclave.tools.cli.framework.exit import Exit
from tests.support.guide import HANGS, REPLACED, ROOT, Newcomer, Typed, adapted, stumbles

PASSED = "mine  ✓ PASSED  seed 9  5 faults"
BUSY = "mine  ? INCONCLUSIVE  the machine was too busy: load 18 on 2 CPUs"
SLOW = "mine  ✗ OVER BUDGET  unavailable_max was 5.2s, the limit is 4s"
COST = "unavailable  35 ms  max ≤ 4s ✓"
CHECKS = "checks  revision ✓ · watch ✓"
SHOWN = Typed(1, "conclave drill run mine", [PASSED, COST, CHECKS], [])
NOT_SHOWN = SHOWN._replace(output=[])


@pytest.mark.parametrize("typed", [SHOWN, NOT_SHOWN])
def test_verdict_of_the_page_is_accepted(typed):
    assert not stumbles(typed, Exit.DONE, [PASSED, COST, CHECKS])


@pytest.mark.parametrize("typed", [SHOWN, NOT_SHOWN])
@pytest.mark.parametrize(
    ("code", "verdict"),
    [
        (Exit.VOID, BUSY),
        (Exit.BUDGET, SLOW),
        (Exit.VIOLATED, "mine  ✗ VIOLATED  service shop: no answer; the machine was too busy"),
        (Exit.ABORTED, "mine  ! ABORTED  the machine was too busy"),
        (Exit.VOID, "mine  ? INCONCLUSIVE  the final state is not known"),
        (Exit.BUDGET, "mine  ✗ OVER BUDGET  elections_max was 9, the limit is 3"),
        (Exit.FAILED, "error: the machine was too busy"),
    ],
)
def test_other_verdict_is_not_excused(typed, code, verdict):
    assert stumbles(typed, code, [verdict, COST, CHECKS])


def test_broken_promise_is_not_hidden_by_an_ellipsis():
    assert stumbles(SHOWN._replace(output=["…"]), Exit.VIOLATED, ["1 write was lost"])


@pytest.mark.parametrize(
    ("command", "code", "passes"),
    [
        ("kubectl rollout status", 0, True),
        ("kubectl rollout status", 1, False),
        ("kubectl rollout status", 124, False),
        ("timeout 5 conclave mirror", 124, True),
        ("timeout 5 conclave mirror", 2, False),
    ],
)
def test_command_that_shows_only_an_ellipsis_must_succeed(command, code, passes):
    assert (not stumbles(Typed(1, command, ["…"], []), code, ["some text"])) == passes


@pytest.mark.parametrize(
    ("shown", "printed", "code", "passes"),
    [
        ("OK", "OK", 1, False),
        ("error: denied", "error: denied", 1, True),
        ("error: denied", "error: denied", 0, False),
        ("exit code 5", "exit code 6", 0, False),
        ("promises 0 lost · 0 stale", "promises 7 lost · 0 stale", 0, False),
    ],
)
def test_exit_code_and_losses_are_as_shown(shown, printed, code, passes):
    assert (not stumbles(Typed(1, "conclave kv", [shown], []), code, [printed])) == passes


@pytest.mark.parametrize("lease", ["f0535a7e611ce58", "5335852f685b157a", "1577"])
def test_ellipsis_stands_for_any_id(lease):
    shown = Typed(1, "conclave trace", ["grant → lease …, ttl 60s  1.2 ms"], [])

    assert not stumbles(shown, 0, [f"grant → lease {lease}, ttl 60s  93 ms"])


def test_hang_is_not_hidden_by_an_ellipsis():
    assert HANGS in stumbles(SHOWN._replace(output=[PASSED, "…"]), 137, [PASSED, HANGS])


def test_page_that_types_nothing_is_trouble(tmp_path):
    newcomer = Newcomer(tmp_path, {"PATH": "/usr/bin:/bin"}, place=())

    trouble = newcomer.try_page("<!-- needs no-such-program -->\n```sh\ntrue\n```\n")

    newcomer.close()
    assert trouble == ["the page has no command that can be typed here"]


def test_adapted_drill_keeps_its_faults_and_the_names_of_its_limits(tmp_path):
    typed = NOT_SHOWN._replace(command="conclave drill run leader-kill  # five times")

    command = adapted(typed, tmp_path)

    assert command == f"conclave drill run {tmp_path}/leader-kill.yaml  # five times"
    drill = yaml.safe_load((tmp_path / "leader-kill.yaml").read_text())
    assert (drill["repeat"], drill["steps"][0]) == (5, {"kill": "leader"})
    assert {"sleep": "1s"} not in drill["steps"]
    assert drill["budget"] == {
        "unavailable_max": "5m",
        "unavailable_p50": "5m",
        "elections_max": 100,
        "recover_max": "5m",
    }


@pytest.mark.parametrize("shown", REPLACED)
def test_replaced_text_is_on_a_page(shown):
    assert any(shown in page.read_text() for page in ROOT.glob("docs/guide/*.md"))


def test_full_disk_of_the_machine_does_not_fail_a_page() -> None:
    typed = Typed(1, "conclave health", [healthy := "default  healthy, tolerates 1 failure"], [])
    disk = ["  warning: the disk of n1 is 99 % full", "  try: free some space (df -h /data)"]

    assert not stumbles(typed, Exit.DONE, [healthy, *disk])
    assert stumbles(typed, Exit.DONE, [healthy, "  warning: a backup is overdue"])
