"""`conclave explore` as a command: its refusals, its output, and its end after a signal."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from xml.etree import ElementTree

import pytest
from click.shell_completion import ShellComplete

from conclave.tools.cli.program import conclave
from tests.support import small_bank
from tests.support.command import error_of
from tests.support.conclave_process import DEADLINE_S, ConclaveHome
from tests.support.live_cluster import processes_in
from tests.support.process_end import wait_ended

FILES = {
    "app.yaml": "services: {app: {run: ./app}}\nsteps: [{exec: ./test}]",
    "container.yaml": "services: {app: {container: app-1}}\nsteps: [{exec: ./test}]",
    "fault.yaml": "services: {app: {run: ./app}}\nsteps: [{kill: leader}]",
    "bin.yaml": "kubernetes: {bin: ~/no}\nservices: {app: {run: ./app}}\nsteps: [{exec: ./test}]",
    "shell.yaml": "services: {app: {run: './app ${CONCLAVE_CLUSTER}'}}\nsteps: [{exec: ./test}]",
}
LOCKING_JOB = """
from small_bank import call
for key in "lock", "other":
    assert "kvs" not in call("range", key=key), key
    call("put", key=key)
    call("deleterange", key=key)
"""
REPORTS = ("--html", "it.html", "--junit", "it.xml")


@pytest.mark.parametrize(
    ("words", "text"),
    [
        (["--"], "specify either a FILE, or a PROGRAM after --"),
        (["--", "./missing"], "program not found"),
        (["--", "./app {port}"], "sh -c './app {port}'"),
        (["--", "./app.yaml"], "chmod +x ./app.yaml"),
        (["sh", "-e", "app.sh", "{port}"], "-- sh -e app.sh '{port}'"),
        (["drill.py"], "does not run Python drills"),
        (["leader-kill"], "is a built-in drill"),
        (["missing.yaml"], "file missing.yaml not found"),
        (["container.yaml"], "app is a container"),
        (["fault.yaml"], "explore injects the faults"),
        (["shell.yaml"], "write $CONCLAVE_CLUSTER without braces"),
        (["bin.yaml"], "kubernetes.bin: '/"),
        (["app.yaml", "-c", "mine"], "never uses a running cluster"),
        (["app.yaml", "--target", "staging.yaml"], "never uses a running cluster"),
        (["app.yaml", "--etcd", sys.executable], "--etcd requires --engine etcd"),
        (["app.yaml", "--scenario", "./test"], "--scenario requires a PROGRAM"),
        (["--test", "a", "--scenario", "b", "--", "sh"], "cannot be used together"),
        (["--test", "a", "--test", "b '"], "cannot parse the command"),
        (["app.yaml", "--min-coverage", "101%"], "such as 10 or 25%"),
        (["app.yaml", "--min-coverage", ""], "such as 10 or 25%"),
        (["--test", ""], "the command is empty"),
        (["--test", "a", "--allow-error", ""], "would match any failure"),
        (["--test", "a", "--ready", "b"], "and a PROGRAM"),
        (["app.yaml", "--test", "a", "--faults", "late"], "not supported with a test"),
        (["app.yaml", "--jobs", "0"], "auto or a number from 1 to 64"),
        (["app.yaml", "--shard", "3/2"], "K from 1 to N"),
        (["app.yaml", "--faults", "crash,lsot"], "did you mean 'lost'"),
        (["app.yaml", "--html", "app.yaml"], "--html and FILE name the same file"),
        (["app.yaml", "--html", "it.html", "--junit", "no/it.xml"], "cannot write no/it.xml"),
    ],
)
def test_mistake_is_refused_before_the_search(run, home, monkeypatch, words, text):
    monkeypatch.setenv("CONCLAVE_CLUSTER", "stale")
    for name, content in FILES.items():
        (home / name).write_text(content)

    result = run("--json", "explore", *words)

    error = error_of(result)
    assert text in f"{error['message']} {error['cause']} {error['hint']}"
    assert (result.exit_code, result.stdout) == (1 if "cannot write" in text else 2, "")
    assert {path.name: path.read_text() for path in home.glob("*.*")} == FILES


def test_short_option_prints_the_help(run):
    assert "FILE | -- PROGRAM" in run("explore", "-h").stdout


@pytest.mark.parametrize(
    ("words", "begun", "items"),
    [
        ([], "ba", [("file", "ba")]),
        (["--faults"], "delay,d", [("plain", "delay,down")]),
    ],
)
def test_shell_completes_files_and_faults(home, words, begun, items):
    found = ShellComplete(conclave, {}, "conclave", "").get_completions(["explore", *words], begun)

    assert [(each.type, each.value) for each in found] == items


def test_help_does_not_load_the_search():
    command = [sys.executable, "-X", "importtime", "-m", "conclave.tools.cli", "--help"]

    done = subprocess.run(command, capture_output=True, text=True, check=True)

    assert "  explore  " in done.stdout
    assert "conclave.tools.explore" not in done.stderr


@pytest.fixture
def own(tmp_path, clusters):
    """A home in which a search has to leave no process, cluster or directory."""
    home = ConclaveHome(tmp_path)
    home.environment["CONCLAVE_CLUSTER"] = "stale"
    try:
        yield home
        wait_ended(processes_in(home.runtime))
        assert list(home.runtime.glob("conclave/*")) == []
        assert [*tmp_path.glob("conclave-*/*"), *tmp_path.glob("conclave-explore-*")] == []
    finally:
        home.close()


def output_of(search):
    try:
        return search.communicate(timeout=5 * DEADLINE_S)
    finally:
        search.kill()


def results_of(home):
    cases = ElementTree.parse(home.directory / "it.xml").iter("testcase")
    return [[each.tag for each in case] for case in cases]


def test_inconclusive_search_has_one_document_and_both_files(own):
    has_port = '[ "${PORT:?}" = "$APP_PORT" ]'
    search = own.start("explore", "--json", *REPORTS, "--setup", has_port, "--", "false")

    out, err = output_of(search)

    assert (search.returncode, json.loads(out)["outcome"]) == (12, "inconclusive")
    assert json.loads(err)["cause"] == "clean run 1: the first run fails"
    assert results_of(own) == [["error"]]
    assert "the first run fails" in (own.directory / "it.html").read_text()


def test_signal_before_the_first_result_gives_one_document(own):
    search = own.start("explore", "--json", "--setup", "kill $PPID; sleep 600", "--", "true")

    out, _ = output_of(search)

    report = json.loads(out)
    assert (search.returncode, report["exit_code"], report["outcome"]) == (143, 143, "interrupted")


@pytest.mark.long
def test_interruption_keeps_the_finding(own):
    """Eight runs lead to the first finding: three clean ones, two suspects, and a confirmation."""
    setup = "echo >> runs; [ $(wc -l < runs) -lt 9 ] || { kill -INT $PPID; sleep 600; }"
    (own.directory / "job.py").write_text(LOCKING_JOB)
    own.environment["PYTHONPATH"] = os.path.dirname(small_bank.__file__)
    only = ["--only=crash at app put lock", "--only=crash at app put other"]
    search = own.start("explore", *REPORTS, "--setup", setup, *only, "--", sys.executable, "job.py")

    out, err = output_of(search)

    title = "the second run fails if app crashes after its put of lock"
    assert search.returncode == 128 + signal.SIGINT, out + err
    assert out.count(title) == 1
    assert "SUSPECT  crash at app put other" in out
    assert results_of(own) == [["error"], ["failure"], ["skipped"]]
    assert title in (own.directory / "it.html").read_text()
