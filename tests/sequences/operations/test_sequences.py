"""A few fixed sequences. `make operations` runs many."""

import subprocess

import pytest

from tests.sequences.operations.plan import plan_of
from tests.sequences.operations.sequence import ROOT, SANDBOX, run_sequence
from tests.support.etcd_choice import chosen

pytestmark = pytest.mark.e2e
SEEDS = (105,)
LONG_SEEDS = (2011, 5, 26, 47, 110, 7002, 22, 88, 1503, 2952)
"""The routine care, a quiet restore of a guessed cluster, and commands back to back."""
CONNECTED_SEED = 15
"""An altered value, the replacement of that member, restarts and compactions."""
BACKUPS_SEED = 1
TIMEOUT_S = 180
"""Only ends a hang."""


@pytest.fixture(scope="module", autouse=True)
def namespaces():
    probe = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--mount-proc", "true"]
    if subprocess.run(probe).returncode:
        pytest.skip("needs user namespaces")


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "seed", [*SEEDS, *(pytest.param(e, marks=pytest.mark.long) for e in LONG_SEEDS)]
)
def test_sequence_keeps_the_invariants(seed):
    outcome = run_sequence(seed, TIMEOUT_S)

    assert outcome.has_passed, outcome.script


@pytest.mark.long
@pytest.mark.timeout(900)
def test_connected_sequence_keeps_the_invariants():
    etcd = str(chosen("etcdutl").with_name("etcd"))

    outcome = run_sequence(CONNECTED_SEED, TIMEOUT_S, etcd=etcd, kind="connected")

    assert outcome.has_passed, outcome.script


@pytest.mark.long
@pytest.mark.timeout(900)
def test_sequence_of_restores_matches_its_record():
    outcome = run_sequence(BACKUPS_SEED, TIMEOUT_S, kind="backups")

    assert outcome.has_passed, outcome.script


def test_seeds_lack_only_the_simplest_steps():
    def steps_of(seeds):
        return {step.name for seed in seeds for step in plan_of(seed).steps}

    lacking = steps_of(range(200)) - steps_of(SEEDS + LONG_SEEDS)

    assert lacking == {"operate", "boot without data"}


def test_failpoint_kills_a_command_before_the_chosen_effect():
    script = """
        mkdir -p tree/{a,b,c} && cd tree
        interrupt kill-command 2 python -c 'import os; [os.rmdir(name) for name in "abc"]'
        echo $? *
    """

    ran = subprocess.run([ROOT / SANDBOX], input=script, capture_output=True, text=True)

    assert ran.stdout == "failpoint: os.rmdir b\n137 b c\n", ran.stderr
