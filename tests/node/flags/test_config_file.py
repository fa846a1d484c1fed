"""etcd's configuration file is translated to flags."""

from __future__ import annotations

import pytest

from conclave.node.flags.config_file import words_of
from conclave.node.flags.errors import Refused, UsageError
from conclave.node.flags.flag import ValueType, read
from conclave.node.flags.flag_table import FLAGS
from conclave.node.flags.former_names import FORMER_NAMES
from conclave.node.flags.url import texts
from conclave.tools.etcd.settings import Settings, adjustments, build_settings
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


SPANS = {flag.name: flag.name for flag in FLAGS.values() if flag.kind is ValueType.SPAN}
FORMER_SPANS = {former: name for former, name in FORMER_NAMES.items() if name in SPANS}


@pytest.mark.parametrize("names", [SPANS, FORMER_SPANS], ids=["current", "former"])
@pytest.mark.parametrize("number", ["5000000000", "5.0e+9"])
def test_durations_are_nanoseconds_under_old_names_too(names: dict[str, str], number: str) -> None:
    parsed = read(words_of("\n".join(f"{name}: {number}" for name in names)), {}, FLAGS)

    assert {parsed.values[name] for name in names.values()} == {5.0}


@pytest.mark.parametrize("content", ["just text", "- a\n- b", "a: [1", b"a: \xff"])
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


def settled(content: str) -> Settings:
    return build_settings(read(words_of(content), {}, FLAGS, lenient=True))


WITHOUT_DEFAULT = ("name", "initial-cluster", "initial-cluster-token")
EMPTY = "\n".join(
    f"{name}: ''"
    for name, flag in FLAGS.items()
    if flag.kind is not ValueType.SWITCH and name not in WITHOUT_DEFAULT
)
LISTENS = "listen-client-urls: http://127.0.0.1:1\n"
REVISION = "auto-compaction-mode: revision\nauto-compaction-retention: "


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ("", "{}"),
        ("---\n# nothing is set\n", "{}"),
        (EMPTY, "{}"),
        ("proxy: off\nenable-v2: maybe\nraft-read-timeout: soon", "{}"),
        ("version: 3.5.9\nhelp: true\nconfig-file: other.yml", "{}"),
        ("discovery-config: {token: '', client: {endpoints: []}}", "{}"),
        ("crl-file: ''\ncipher-suite: []\nlog-outputs: [null]", "{}"),
        ("peer-transport-security: {ca-file: '', peer-client-cert-auth: false}", "{}"),
        ("name: a\n---\nname: b", "name: a"),
        ("name:\ta\t# a comment", "name: a"),
        ("name: 2024-13-45\ndata-dir: =", "{name: '2024-13-45', data-dir: '='}"),
        ("name: a\ninitial-cluster: default=http://localhost:2380", "name: a"),
        ("quota-backend-bytes: 8e9", "quota-backend-bytes: 8000000000"),
        ("grpc-keepalive-timeout: 5e9", "grpc-keepalive-timeout: 5s"),
        ("enable-grpc-gateway: n", "enable-grpc-gateway: false"),
        ("log-level: WARNING", "log-level: warn"),
        ("max-request-bytes: 33554432", "max-request-bytes: 15728640"),
        (REVISION + "1s", REVISION + "'1000000000'"),
        (LISTENS, LISTENS + "advertise-client-urls: http://localhost:2379"),
    ],
    ids=lambda text: text[:30],
)
def test_values_of_templates_mean_what_they_mean_in_etcd(written: str, meant: str) -> None:
    assert settled(written) == settled(meant)


def test_value_that_does_not_apply_as_written_has_a_warning() -> None:
    parsed = read(words_of(f"max-request-bytes: 33554432\n{REVISION}5m"), {}, FLAGS)

    assert [name for name, _, _ in adjustments(parsed)] == [
        "max_request_bytes",
        "auto_compaction_retention",
    ]


def test_listener_on_all_addresses_advertises_its_port() -> None:
    advertised = settled("listen-client-urls: http://0.0.0.0:7").advertised_urls

    assert texts(advertised) == ("http://localhost:7",)


def test_empty_certificate_does_not_replace_a_generated_one() -> None:
    section = "client-transport-security: {auto-tls: true, cert-file: '', key-file: ''}"

    assert settled(f"listen-client-urls: https://127.0.0.1:1\n{section}").generated_certs


def test_empty_member_list_founds_no_cluster() -> None:
    assert settled("name: a\ninitial-cluster: ''").members == {}


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        ("client-transport-security: {client-cert-auth: ''}", "invalid boolean value"),
        ("discovery-config: {token: a, client: {endpoints: [b]}}", "discovery-token is not"),
        ("name: a\n---\nclient-transport-security: {}", "only the first YAML document"),
        ("snapshot-count: !!int many", "invalid YAML value"),
    ],
)
def test_value_that_would_be_lost_is_refused(content: str, reason: str) -> None:
    with pytest.raises((Refused, UsageError), match=reason):
        settled(content)
