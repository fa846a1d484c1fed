"""`conclave kv restore --endpoints` against one member behind its client port."""

import gzip
import shlex
import signal

import pytest

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.config import Limits
from conclave.node.proto import rpc
from conclave.tools.cli.framework.exit import Exit
from tests.support.api_member import ApiMember, ServedMember
from tests.support.command import document_of, error_of
from tests.support.terminal import Terminal

ALL = ("", "--prefix")
BEFORE = (*ALL, "--rev", "4")


@pytest.fixture
def served():
    with ServedMember(ApiMember(Limits(max_txn_ops=2))) as running:
        yield running


@pytest.fixture
def kv(run, served):
    """The keys a, b and c existed at revision 4, and were deleted."""

    def call(verb, *arguments, code=Exit.DONE):
        result = run("kv", verb, "--endpoints", served.address, *arguments)
        assert result.exit_code == code, result.output
        return result

    for key in "abc":
        call("put", key, "1")
    call("del", *ALL)
    return call


def contents(kv):
    return kv("get", *ALL).stdout.split()


def follow(run, text, label):
    words = shlex.split(text.partition(label)[2].splitlines()[0])
    assert run(*words[1:], "--yes").exit_code == Exit.DONE


def test_dry_run_prints_the_plan(kv):
    kv("put", "b", "2")
    kv("put", "d", "2")

    assert kv("restore", *BEFORE, "--dry-run").stdout.splitlines() == [
        "Plan: create 2 keys, change 1 key, as at revision 4.",
        "  create  a",
        "  change  b",
        "  create  c",
        "1 key created since, kept without --delete-extras:",
        "  d",
        "This takes 2 transactions, so it is not atomic. "
        "If it stops, it prints the command that completes it.",
    ]
    assert contents(kv) == ["b", "2", "d", "2"]


def test_script_needs_yes(kv):
    assert "--yes is required to create 3 keys" in kv("restore", *BEFORE, code=Exit.USAGE).stderr
    assert contents(kv) == []
    assert kv("restore", *BEFORE, "--yes", "-q").output == ""
    assert len(contents(kv)) == 6


@pytest.mark.parametrize(
    ("answer", "code", "result"),
    [("y", Exit.PARTLY_DONE, "a 1 b 2 c 1"), ("n", Exit.FAILED, "b 2")],
)
def test_key_that_changes_during_the_prompt_stays(kv, served, answer, code, result):
    terminal = Terminal("kv", "restore", "--endpoints", served.address, *BEFORE)
    try:
        assert "Plan: create 3 keys" in terminal.read_until("[y/N]")
        kv("put", "b", "2")
    finally:
        terminal.answer(answer)
        screen, exit_code = terminal.read_screen(), terminal.close()

    assert (exit_code, contents(kv)) == (code, result.split()), screen
    assert ("1 key changed after the plan" in terminal.seen) == (answer == "y")


def test_undo_keeps_later_writes(kv, run):
    printed = kv("restore", *BEFORE, "--yes").stdout
    kv("put", "a", "2")
    kv("put", "d", "2")

    follow(run, printed, "to undo: ")

    assert contents(kv) == ["a", "2", "d", "2"]


def test_plan_without_writes_says_so(kv):
    result = kv("restore", *ALL, "--rev", "5", "--delete-extras")

    assert result.stdout == "Nothing to restore: no such key exists at revision 5.\n"
    assert "conclave kv watch '' --prefix --rev 1 --json --endpoints" in result.stderr


def test_binary_key_returns_from_a_compressed_snapshot(kv, served, home):
    with EtcdClient([served.address]) as client:
        client.put(rpc.PutRequest(key=b"-\xff", value=b"\0\xfe"))
        (home / "s.gz").write_bytes(gzip.compress(b"".join(client.snapshot())))
    kv("del", *ALL)

    found = document_of(kv("restore", "--from", "s.gz", "--yes", "--json", "--", "-\udcff"))

    assert found["keys"] == [{"outcome": "created", "key_base64": "Lf8="}]
    assert found["undo"].endswith(r" -- $'-\377'")
    assert kv("get", *ALL).stdout_bytes == b"-\xff\n\0\xfe\n"


def test_interruption_reports_what_was_written(kv, run, monkeypatch):
    send = EtcdClient.txn

    def interrupted(client, request):
        if request.success:
            signal.raise_signal(signal.SIGINT)
        return send(client, request)

    with monkeypatch.context() as patch:
        patch.setattr(EtcdClient, "txn", interrupted)
        error = error_of(kv("restore", *BEFORE, "--yes", "--json", code=Exit.INTERRUPTED))

    assert (error["data"]["created"], error["data"]["remaining"]) == (2, 1)
    kv("put", "a", "2")
    follow(run, error["hint"], "to complete it: ")
    assert contents(kv) == ["a", "2", "b", "1", "c", "1"]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["a"], "a revision, a time or a snapshot is required"),
        (["", "--rev", "2"], "the key is empty"),
        (["a", "--rev", "2", "--at", "1m"], "mutually exclusive"),
        (["a", "--rev", "4", "--until", "3"], "--until 3 is before revision 4"),
        (["a", "--at", "1m"], "--at does not work with --endpoints"),
        (["a", "--from", "latest"], "'latest' requires a cluster"),
        (["a", "--from", "missing.db"], "No such file"),
        (["a", "--from", __file__], "is not an etcd snapshot"),
    ],
    ids=range(8),
)
def test_bad_arguments_are_explained(kv, arguments, message):
    assert message in kv("restore", *arguments, "--yes", code=Exit.USAGE).stderr


def test_source_without_the_key_fails(kv, run, served):
    result = run("kv", "restore", "typo", "--rev", "1", "--yes", "--endpoints", served.address)

    assert result.exit_code == 2
    assert "no such key exists at revision 1" in result.stderr
