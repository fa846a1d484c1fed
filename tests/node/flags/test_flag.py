"""The command line and the environment are parsed as etcd does."""

from __future__ import annotations

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from conclave.node.flags.errors import Refused, UsageError
from conclave.node.flags.flag import (
    ParsedFlags,
    Use,
    ValueType,
    file_of,
    read,
    read_count,
    read_duration,
    read_number,
)
from conclave.node.flags.flag_table import FLAGS, help_lines
from conclave.node.flags.url import read_url, texts


def parse(*arguments: str, **environment: str) -> ParsedFlags:
    return read(arguments, environment, FLAGS)


@pytest.mark.parametrize(
    "arguments",
    [
        ["--name=a", "--pre-vote"],
        ["-name=a", "-pre-vote=true"],
        ["--name", "a", "--pre-vote=T"],
        ["-name", "a"],
        ["--name=b", "--name=a"],
    ],
)
def test_one_dash_or_two_and_a_value_beside_or_behind(arguments: list[str]) -> None:
    parsed = parse(*arguments)

    assert parsed.text("name") == "a"
    assert parsed.switch("pre-vote")


def test_value_may_look_like_a_flag_or_hold_an_equals_sign() -> None:
    assert parse("--name", "-x").text("name") == "-x"
    assert parse("--initial-cluster=a=http://b:1").text("initial-cluster") == "a=http://b:1"


def test_unset_flags_have_etcds_defaults() -> None:
    parsed = parse()

    assert parsed.set_by_user == set()
    assert texts(parsed.urls("listen-peer-urls")) == ("http://localhost:2380",)
    assert parsed.number("snapshot-count") == 10_000
    assert parsed.values["watch-progress-notify-interval"] == 600.0


def test_environment_counts_where_the_command_line_is_silent() -> None:
    parsed = parse(
        "--name=a", ETCD_DATA_DIR="d", ETCD_PRE_VOTE="false", ETCD_LOG_LEVEL="", HOME="/"
    )

    assert (parsed.text("name"), parsed.text("data-dir")) == ("a", "d")
    assert parsed.text("log-level") == "info"
    assert parsed.set_by_user == {"name", "data-dir", "pre-vote"}


@pytest.mark.parametrize(
    ("arguments", "environment", "path"),
    [
        (["--config-file=a", "--discovery=http://x"], {"ETCD_CONFIG_FILE": "b"}, "a"),
        (["--name=a"], {"ETCD_CONFIG_FILE": "b", "ETCD_NAME": "c", "ETCD_PRE_VOTE": "x"}, "b"),
        (["--config-file=a", "--version"], {}, ""),
        (["--help"], {"ETCD_CONFIG_FILE": "b"}, ""),
        (["--name=a"], {}, ""),
    ],
)
def test_configuration_file_is_found_whatever_else_is_said(
    arguments: list[str], environment: dict[str, str], path: str
) -> None:
    assert file_of(arguments, environment, FLAGS) == path


def test_command_line_beside_a_configuration_file_has_to_be_readable() -> None:
    with pytest.raises(UsageError, match="election-timeout"):
        file_of(["--config-file=a", "--election-timeout=x"], {}, FLAGS)


@pytest.mark.parametrize(
    ("arguments", "environment", "text"),
    [
        ([], {"ETCD_ELECTION_TIMEOUT": "x"}, 'invalid value "x" for ETCD_ELECTION_TIMEOUT'),
        (["--name=a"], {"ETCD_NAME": "a"}, "shadowed by corresponding command-line flag"),
        (["gateway"], {}, '"gateway" is not a valid flag'),
        (["-"], {}, '"-" is not a valid flag'),
        (["--", "--name=a"], {}, '"--name=a" is not a valid flag'),
        (["--discovery=http://x"], {}, "--initial-cluster"),
    ],
)
def test_refused(arguments: list[str], environment: dict[str, str], text: str) -> None:
    with pytest.raises(Refused, match=text):
        parse(*arguments, **environment)


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (["--name"], "flag needs an argument: -name"),
        (["--=x"], "bad flag syntax: --=x"),
        (["--pre-vote=2"], 'invalid boolean value "2" for -pre-vote: parse error'),
        (["--snapshot-count", "-1"], 'invalid value "-1" for flag -snapshot-count: parse error'),
        (["--corrupt-check-time=5"], 'invalid value "5" for flag -corrupt-check-time: parse error'),
        (["--listen-peer-urls=x"], "URL scheme must be http, https, unix, or unixs: x"),
    ],
)
def test_parse_errors_have_gos_text(arguments: list[str], text: str) -> None:
    with pytest.raises(UsageError, match=f".*{text}"):
        parse(*arguments)


@pytest.mark.parametrize(
    ("argument", "text"),
    [
        ("--quota-backend-byte=1", "-quota-backend-byte; did you mean --quota-backend-bytes?"),
        ("-client-cert-auht", "-client-cert-auht; did you mean --client-cert-auth?"),
        ("--experimental-name=a", "-experimental-name"),
        ("--zzz=1", "-zzz"),
    ],
)
def test_mistyped_flag_is_not_passed_over(argument: str, text: str) -> None:
    with pytest.raises(UsageError, match=f"flag provided but not defined: {re.escape(text)}"):
        parse("--name=a", argument)


def test_flag_that_was_experimental_until_etcd_3_6_means_the_same() -> None:
    """Fixtures such as kubeadm's use the names of 3.5."""
    interval = "watch-progress-notify-interval"

    by_word = parse(f"--experimental-{interval}=5s")
    by_variable = parse(ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL="5s")

    assert by_word.values[interval] == by_variable.values[interval] == 5.0
    assert by_word.warnings == by_variable.warnings
    assert [facts["use"] for _, facts in by_word.warnings] == [f"--{interval}"]


@pytest.mark.parametrize(
    "argument",
    [
        "--enable-v2",
        "--experimental-initial-corrupt-check=true",
        "--experimental-compact-hash-check-enabled",
        "--experimental-enable-v2v3=/v2",
        "--v2-deprecation=not-yet",
        "--proxy-read-timeout=0",
        "--log-package-levels=etcdserver=DEBUG",
        "--cluster-active-size=9",
        "--vv",
    ],
)
def test_flag_of_a_former_release_is_accepted_with_a_warning(argument: str) -> None:
    parsed = parse(argument, "--name=a")

    assert [facts["flag"] for _, facts in parsed.warnings] == [argument.strip("-").split("=")[0]]
    assert parsed.text("name") == "a"


def test_feature_gate_is_warned_about_if_it_asks_for_something_else() -> None:
    silent = parse("--feature-gates=InitialCorruptCheck=true,StopGRPCServiceOnDefrag=false")
    loud = parse("--feature-gates=CompactHashCheck=true,PriorityRequest=true")

    assert silent.warnings == []
    assert [facts["value"] for _, facts in loud.warnings] == ["PriorityRequest=true"]


@pytest.mark.parametrize(
    ("gates", "text"),
    [
        ("CompactHashChek=true", "unrecognized feature gate: CompactHashChek"),
        ("CompactHashCheck", "missing bool value for CompactHashCheck"),
        ("CompactHashCheck=yes", "invalid value of CompactHashCheck=yes"),
    ],
)
def test_mistyped_feature_gate_is_refused(gates: str, text: str) -> None:
    with pytest.raises(UsageError, match=text):
        parse(f"--feature-gates={gates}")


def test_unserved_flag_is_warned_about_unless_it_changes_nothing() -> None:
    silent = parse("--wal-dir=", "--pre-vote=true", "--max-wals=5", "--force-new-cluster=false")
    loud = parse("--max-snapshots=6", ETCD_MAX_WALS="6")

    assert silent.warnings == []
    assert [facts["flag"] for _, facts in loud.warnings] == ["max-snapshots", "max-wals"]


def test_help_and_version_win_over_the_environment() -> None:
    assert parse("--help", "--nonsense", ETCD_ELECTION_TIMEOUT="x").help_wanted
    assert parse("--version", ETCD_ELECTION_TIMEOUT="x").switch("version")


@pytest.mark.parametrize(
    "flag",
    [flag for flag in FLAGS.values() if flag.use is not Use.GONE],
    ids=lambda flag: flag.name,
)
def test_every_flag_is_taken_at_its_default_in_silence(flag: object) -> None:
    each = FLAGS[getattr(flag, "name")]  # noqa: B009
    parsed = parse(f"--{each.name}={each.default}") if each.name != "version" else parse()

    assert parsed.warnings == []
    assert (each.kind is ValueType.SWITCH) == (each.default in ("true", "false"))


def test_help_lists_every_flag_and_names_unserved_ones() -> None:
    lines = help_lines()

    for flag in FLAGS.values():
        at = lines.index(f"  --{flag.name} '{flag.default}'")
        assert lines.count(lines[at]) == 1
        prefix = {Use.SERVED: "", Use.REFUSED: "Not supported: "}.get(flag.use, "Has no effect: ")
        assert lines[at + 1] == f"    {prefix}{flag.help}"


COUNTS = {
    "0": 0,
    "00": 0,
    "10": 10,
    "010": 8,
    "0_10": 8,
    "0o17": 15,
    "0x100": 256,
    "0X_1f": 31,
    "0b101": 5,
    "1_000": 1000,
}
"""As a real etcd reads --snapshot-count."""


@pytest.mark.parametrize("text", COUNTS)
def test_number_in_gos_notation(text: str) -> None:
    assert read_count(text) == read_number(text) == read_number(f"+{text}") == COUNTS[text]
    assert read_number(f"-{text}") == -COUNTS[text]


@pytest.mark.parametrize(
    "text", ["", "08", "0x", "0xg", "_1", "1_", "1__0", " 5", "5\n", "٣", "+-1"]
)
def test_invalid_number_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="parse error"):
        read_number(text)


@pytest.mark.parametrize("text", ["+5", "-5"])
def test_count_has_no_sign(text: str) -> None:
    with pytest.raises(ValueError, match="parse error"):
        read_count(text)


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("0", 0), ("1h30m", 5400), ("1.5s", 1.5), ("250ms", 0.25), ("-2m", -120), ("3us", 3e-6)],
)
def test_span(text: str, seconds: float) -> None:
    assert read_duration(text) == pytest.approx(seconds)


@given(st.integers(0, 100), st.integers(0, 59), st.integers(0, 999))
def test_span_is_the_sum_of_its_parts(hours: int, minutes: int, millis: int) -> None:
    assert read_duration(f"{hours}h{minutes}m{millis}ms") == pytest.approx(
        3600 * hours + 60 * minutes + millis / 1000
    )


@pytest.mark.parametrize(
    ("text", "address", "bindable"),
    [
        ("http://localhost:2379", "127.0.0.1:2379", True),
        ("http://127.0.0.1:2379", "127.0.0.1:2379", True),
        ("https://[::1]:1", "[::1]:1", True),
        (" http://0.0.0.0:2379", "0.0.0.0:2379", True),
        ("http://etcd0:2379", "etcd0:2379", False),
        ("http://:2379", ":2379", False),
    ],
)
def test_url(text: str, address: str, bindable: bool) -> None:
    url = read_url(text)

    assert (url.address, url.bindable) == (address, bindable)


@pytest.mark.parametrize("text", ["", "x", "http://a", "http://a:x", "http://a:1/", "tcp://a:1"])
def test_invalid_url_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="URL"):
        read_url(text)
