"""The search finds planted bugs, and reports no others.

All mutants take minutes (`make sim-mutants`), so these tests use a few that are found soon.
"""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from conclave.node.watch import WatchHub
from tests.simulator.mutants import __main__ as command
from tests.simulator.mutants import catalogue, search
from tests.simulator.mutants.catalogue import MUTANTS
from tests.simulator.mutants.mutant import Mutant
from tests.simulator.mutants.search import Search, planted, try_seeds

SEEDS = range(25)
FRAGILE = (1, 3, 7, 8, 12, 24, 47, 48, 50, 51)
"""From elections, replication, the log, progress, reads, installs, leases and slow disks."""


@pytest.fixture
def harmless(monkeypatch: pytest.MonkeyPatch) -> Mutant:
    """A mutant without a bug."""
    mutant = Mutant(99, "nothing is wrong", lambda patch: None)
    monkeypatch.setitem(catalogue.MUTANTS, 99, mutant)
    return mutant


def test_catalogue_is_complete_and_says_what_catches_each() -> None:
    assert list(MUTANTS) == list(range(1, len(MUTANTS) + 1))
    assert len(MUTANTS) >= 40
    for mutant in MUTANTS.values():
        assert mutant.caught_by, mutant.number


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("number", FRAGILE)
def test_fragile_mutant_dies_soon(number: int) -> None:
    state = try_seeds(Search(number), SEEDS, None)

    assert state.killed
    assert state.how


@pytest.mark.long
def test_mutant_that_the_product_sees_is_seen_without_it() -> None:
    seen = try_seeds(Search(7), SEEDS, None)
    blind = try_seeds(Search(7, blind=True), SEEDS, None)

    assert seen.raised == "InvariantViolated"
    assert blind.killed
    assert not blind.raised


def test_mutant_is_gone_afterwards() -> None:
    from conclave.node.raft.log import RaftLog

    before = RaftLog.commit_to
    with planted(MUTANTS[7], blind=True):
        assert RaftLog.commit_to is not before
    assert RaftLog.commit_to is before


@pytest.mark.long
def test_leak_of_hash_order_is_found_in_two_processes() -> None:
    assert try_seeds(Search(36), range(3), 600).killed


def test_harmless_mutant_survives(harmless: Mutant) -> None:
    state = try_seeds(Search(harmless.number), range(2), 300)

    assert not state.killed
    assert state.runs == 2
    assert "SURVIVED 2 runs" in command.line(state)


def test_run_without_end_is_ended(harmless: Mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    def loop_forever(self: WatchHub) -> list[tuple[int, bytes]]:
        while True:
            pass

    def never_found(patch: pytest.MonkeyPatch) -> None:
        patch.setattr(WatchHub, "take_output", loop_forever)

    monkeypatch.setitem(catalogue.MUTANTS, 99, replace(harmless, plant=never_found))
    monkeypatch.setattr(search, "RUN_SECONDS_MAX", 0.2)
    state = try_seeds(Search(99), range(1), None)

    assert state.raised == "RunTooLong"


def test_seed_that_fails_anyway_proves_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(search, "holds", lambda plan: False)
    killer = try_seeds(Search(7), SEEDS[:5], None)

    assert not killer.killed
    assert killer.void


def test_document_is_json_and_exit_code_tells_of_survivors(
    harmless: Mutant, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    found = [Search(7, runs=2, seed=1, step=9, phase="run", how="x"), Search(99, runs=3)]
    monkeypatch.setattr(command, "search", lambda *_: iter(found))

    code = command.main(["7", "99", "--json"])
    document = json.loads(capsys.readouterr().out)

    assert code == 1
    assert document["survivors"] == [99]
    assert document["mutants"][0]["name"] == MUTANTS[7].name
