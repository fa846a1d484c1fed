"""etcd's configuration file is translated to flags."""

from __future__ import annotations

import pytest

from conclave.tools.etcd.config_file import words_of
from conclave.tools.etcd.errors import Refused
from conclave.tools.etcd.flag import Kind, read
from conclave.tools.etcd.flag_table import FLAGS
from conclave.tools.etcd.former_names import FORMER_NAMES
from tests.support.saved_text import SAVED_YAML

SAMPLE = """
name: 'm1'
data-dir:                          # nothing said
snapshot-count: 500
strict-reconfig-check: true
listen-client-urls: https://127.0.0.1:1
grpc-keepalive-min-time: 2500000000
auto-compaction-retention: "1"
log-outputs: [stderr, a.log]
client-transport-security:
  cert-file: c.pem
  key-file: k.pem
  client-cert-auth: true
  allowed-hostname:
peer-transport-security:
  auto-tls: false
  allowed-cn: [a, b]
something-new: 7
"""


def test_file_stands_for_flags() -> None:
    assert words_of(SAMPLE) == [
        "--name=m1",
        "--snapshot-count=500",
        "--strict-reconfig-check=true",
        "--listen-client-urls=https://127.0.0.1:1",
        "--grpc-keepalive-min-time=2500000000ns",
        "--auto-compaction-retention=1",
        "--log-outputs=stderr,a.log",
        "--cert-file=c.pem",
        "--key-file=k.pem",
        "--client-cert-auth=true",
        "--peer-auto-tls=false",
        "--peer-cert-allowed-cn=a,b",
        "--something-new=7",
    ]


def test_file_is_read_as_flags_are() -> None:
    parsed = read(words_of(SAMPLE), {}, FLAGS, lenient=True)

    assert parsed.values["grpc-keepalive-min-time"] == 2.5
    assert ("unknown setting", {"flag": "something-new", "value": "7"}) in parsed.warnings


SPANS = {flag.name: flag.name for flag in FLAGS.values() if flag.kind is Kind.SPAN}
FORMER_SPANS = {former: name for former, name in FORMER_NAMES.items() if name in SPANS}


@pytest.mark.parametrize("names", [SPANS, FORMER_SPANS], ids=["current", "former"])
@pytest.mark.parametrize("number", ["5000000000", "5.0e+9"])
def test_durations_are_nanoseconds_under_old_names_too(names: dict[str, str], number: str) -> None:
    parsed = read(words_of("\n".join(f"{name}: {number}" for name in names)), {}, FLAGS)

    assert {parsed.values[name] for name in names.values()} == {5.0}


@pytest.mark.parametrize("content", ["", "just text", "- a\n- b", "a: [1", b"a: \xff"])
def test_other_files_are_refused(content: str | bytes) -> None:
    with pytest.raises(Refused, match="configuration file"):
        words_of(content)


@pytest.mark.parametrize("form", SAVED_YAML)
def test_file_is_the_same_in_every_form(form: str) -> None:
    assert words_of(SAVED_YAML[form](SAMPLE)) == words_of(SAMPLE)


def test_alias_stands_for_its_value() -> None:
    assert words_of("name: &n m1\ninitial-cluster-token: *n") == [
        "--name=m1",
        "--initial-cluster-token=m1",
    ]


BOMB = "a0: &a0 [x, x]\n" + "".join(f"a{n}: &a{n} [*a{n - 1}, *a{n - 1}]\n" for n in range(1, 40))


@pytest.mark.parametrize(
    ("content", "text"),
    [
        (BOMB, "too large after expanding aliases"),
        ("a: &a [*a]", "too large after expanding aliases"),
        ("a: " + "[" * 100_000, ":1: the document is nested deeper than 50 levels"),
        ("a: b\n? [c]\n: d", "a.yml:2: found unhashable key"),
        ("a: b\nc: \x07", r"a.yml:2: .*U\+0007"),
        ("a: b\nc: é".encode("latin-1"), "a.yml:2: the file is not UTF-8"),
    ],
)
def test_file_that_cannot_be_used_is_refused_with_its_line(content: str | bytes, text: str) -> None:
    with pytest.raises(Refused, match=text):
        words_of(content, "a.yml")
