"""A suggestion is the word that was meant, not an unrelated one."""

import pytest

from conclave.spelling import meant

KNOWN = [
    *("get", "put", "pause", "resume", "start", "stop", "status", "kill", "rm", "remove", "down"),
    *("promote", "--quiet", "--wait", "--enable-pprof", "--max-txn-ops", "--tls", "--dry-run"),
    *("leader", "followers", "any-follower", "leader-kill", "timeout", "unavailable_max", "ready"),
]


@pytest.mark.parametrize(
    ("typed", "word"),
    [
        ("stauts", "status"),
        ("kil", "kill"),
        ("gte", "get"),
        ("Kill", "kill"),
        ("leeder", "leader"),
        ("--dryrun", "--dry-run"),
        ("kill-leader", "leader-kill"),
        ("timeout_ms", "timeout"),
        ("unavailable", "unavailable_max"),
        ("unpause", "resume"),
        ("follower", "any-follower"),
    ],
)
def test_mistake_leads_to_its_word(typed: str, word: str) -> None:
    assert meant(typed, KNOWN) == word


@pytest.mark.parametrize(
    "typed",
    ["set", "demote", "--no-tls", "--no-wait", "", "-", pytest.param("ab" * 10**6, id="long")],
)
def test_unrelated_word_leads_nowhere(typed: str) -> None:
    assert meant(typed, KNOWN) == ""
