"""Differences of objects in reports and in entries of `accept`: whole, stable, without secrets."""

import json
import os
import re
from base64 import b64encode
from hashlib import sha256
from pathlib import Path

import msgspec
import pytest
import yaml

from conclave.cluster.host.digest_key import adopt_digest_key, digest_key
from conclave.tools.explore.objects.fields import fields_of, stored_fields
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.report.origin import read_reports
from conclave.tools.explore.report.view.text import accept_lines, report_lines
from conclave.tools.explore.run.comparison import wrong_objects
from conclave.tools.scenario.secret.hiding import Secrets
from tests.support.planted import PLANTED, leaks
from tests.tools.explore.objects.test_expected import DAYS, taught, thing
from tests.tools.explore.recorded import LOST_A

VARIABLES = {
    "TOKEN": "MadeUpForThisCase0123456789abcdefghijklm",
    "KEY": "Zk3vQ9wLx2Tb7RmN5cHy8JdF\nPq6sVe1GaU4oXi0WnK7tBz3C\nYr5hMf9DjE2lSg8AuT6wNc4L",
}
USUAL = "max_connections=100\nshared_buffers=128MB\nlog_statement=none\ntimezone=UTC"
LEAKING = Path(__file__).with_name("leaking-symptom.txt").read_text().strip()
"""The symptom of `state`, with parts of its secrets and the hashes of its Secret."""


def settings(**data):
    return [thing("ConfigMap", "settings", data=data)]


def state(mode, last="tls=required"):
    """Return the objects of a controller whose mode is `recovered` after a restart."""
    url = f"{mode} pool=10 retries=3 mode=rw url=postgresql://shop:{VARIABLES['TOKEN']}@db"
    return [
        *settings(conf=f"mode={mode}\n{USUAL}\n{last}", url=url, key=f"{mode}\n{VARIABLES['KEY']}"),
        thing("Secret", "login", data={"password": b64encode(mode.encode()).decode()}),
    ]


def symptom_of(objects, *clean_runs, variables=VARIABLES):
    expected = taught(*clean_runs)
    found = expected.differences(1, Snapshot(objects, days=DAYS))
    varying = {each: expected.varying_values(1, each) for each in found}
    return wrong_objects(varying, Secrets(tuple(variables.items())).hide, "step 1", 2).symptom


def use_other_key():
    """Do what the next search does, which is another process."""
    adopt_digest_key(os.urandom(32))
    fields_of.cache_clear()
    stored_fields.cache_clear()


@pytest.fixture(autouse=True)
def own_key():
    key = digest_key()
    yield
    use_other_key()
    adopt_digest_key(key)


@pytest.fixture
def search(scripted):
    """Return a function that performs a search in which one run ends with these objects."""

    def perform(objects, *clean_runs, **options):
        use_other_key()
        scripted.symptoms[LOST_A] = symptom_of(objects, *clean_runs)
        return scripted(**options)

    scripted.secrets = Secrets(tuple(VARIABLES.items()))
    return perform


def printed_entries(report):
    text = "\n".join(accept_lines(report)).partition("the scenario")[2].partition("\n")[2]
    return yaml.safe_load(text.removeprefix("accept:").replace("$${", "${"))


@pytest.mark.parametrize("name", PLANTED)
def test_secret_is_hidden_before_its_value_is_shortened(name):
    for offset in range(0, 100, 7):
        clean = settings(conf=f"{'.' * offset}{PLANTED[name]} pool=10")
        symptom = symptom_of(settings(conf="none"), clean, variables=PLANTED)

        assert leaks(" ".join([*symptom.detail, symptom.facts]), PLANTED) == []


def test_mask_has_no_part_of_a_secret():
    expected = taught(*(settings(conf=f"{each}{'.' * 60}{PLANTED['DSN']}") for each in "ab"))
    expected.secrets = Secrets(tuple(PLANTED.items()))

    assert [each.values[0] for each in expected.masks] == [f'"a{"." * 60}${{DSN}}"']


def test_hash_of_a_secret_cannot_be_computed_without_the_key():
    hashes = set()
    for _ in range(2):
        use_other_key()
        detail = symptom_of(state("recovered"), state("normal")).detail
        hashes.update(re.findall("sha256:([0-9a-f]+)", " ".join(detail)))

    guess = json.dumps(b64encode(b"normal").decode()).encode()
    assert len(hashes) == 4
    assert sha256(guess).hexdigest()[:8] not in hashes


LINE = ",".join(f"key{number}={number}" for number in range(60))
TEXT = LINE.replace(",", "\n")


@pytest.mark.parametrize("usual", [TEXT, LINE, f"a=1\n{LINE}"])
@pytest.mark.parametrize(
    "second_bug",
    [
        lambda text: text.replace("key40=40", "key40=41"),
        lambda text: text.removesuffix("key59=59").strip(),
        lambda text: f"{text}\ntls=off",
        lambda text: text.replace("key1=9", "key1=1").replace("key41=41", "key41=9"),
    ],
)
def test_printed_entry_accepts_no_second_bug_in_a_long_field(search, usual, second_bug):
    clean, wrong = settings(conf=usual), usual.replace("key1=1", "key1=9", 1)
    entries = printed_entries(search(settings(conf=wrong), clean))

    again = search(settings(conf=wrong), clean, accept=entries)
    worse = search(settings(conf=second_bug(wrong)), clean, accept=entries)

    assert (again.exit_code, worse.exit_code) == (0, 11)


def test_printed_entry_accepts_no_second_bug_after_a_hundred_differences(search):
    clean = {f"key{number:03}": "a" for number in range(120)}
    wrong = dict.fromkeys(clean, "b")
    entries = printed_entries(search(settings(**wrong), settings(**clean)))

    worse = search(settings(**wrong | {"key119": "c"}), settings(**clean), accept=entries)

    assert worse.exit_code == 11


def test_printed_entry_holds_in_a_search_with_other_random_values(search):
    def perform(ids, **options):
        modes = "recovered", "normal", "normal"
        runs = [state(mode, f"id={each}") for mode, each in zip(modes, ids, strict=True)]
        return search(*runs, **options)

    entries = printed_entries(perform("abc"))

    assert perform("def", accept=entries).count("accepted") == 1
    assert not re.search("sha256:[0-9a-f]", str(entries))


def assert_no_secret(report):
    text = msgspec.json.encode(report).decode() + "\n".join(report_lines(report))
    assert leaks(text, VARIABLES) == []
    assert not re.search("sha256:(892918cc|7d6714ab)", text)


def test_entry_with_secrets_is_shown_without_them(search):
    entry = {"symptom": LEAKING, "runs": [LOST_A], "reason": "known"}

    report = search(state("recovered"), state("normal"), accept=[entry])

    assert (report.exit_code, report.accepted[0].state) == (11, "obsolete")
    assert_no_secret(report)


def test_entry_is_shown_without_a_secret_that_only_the_failed_run_has(search, scripted):
    scripted.secrets_after_fault = Secrets(values=frozenset({("password", "recovered")}))
    entry = {"symptom": LEAKING, "runs": [LOST_A], "reason": "known"}

    report = search(state("recovered"), state("normal"), accept=[entry])

    assert "recovered" not in report.accepted[0].entry.symptom


def test_stored_report_with_secrets_and_unknown_fields_is_resumed(search, scripted, tmp_path):
    entries = printed_entries(search(state("recovered"), state("normal")))
    first = search(state("recovered"), state("normal"), accept=entries)
    stored = json.loads(msgspec.json.encode(first)) | {"scenario_digest": "digest"}
    stored["runs"][0] |= {"symptom": LEAKING, "short_symptom": LEAKING}
    stored["accepted"][0]["replacement"] = entries
    (path := tmp_path / "search.json").write_text(json.dumps(stored))

    reports = list(read_reports([path], "digest", first.engine))
    report = search(state("recovered"), state("normal"), accept=entries, resume=reports)

    assert (report.count("accepted"), set(scripted.performed)) == (1, {LOST_A})
    assert_no_secret(report)
