"""Target files are read, and refused with the line of the mistake."""

from __future__ import annotations

import json

import pytest

from conclave.tools.drill.target.commands import (
    abilities_of,
    commands_of,
    shell_of,
    start_timeout_s,
)
from conclave.tools.drill.target.file import load_target, read_target
from conclave.tools.scenario.errors import BadDrill

WHOLE = """
members:
  a: {endpoint: "https://a.staging.example:2379", via: ssh -p 22 a.staging.example, unit: etcd}
  b: {endpoint: "https://b.staging.example:2379", via: local, sudo: true, container: etcd-b}
  c:
    endpoint: https://c.staging.example:2379
    via: local
    kill: pkill -9 etcd
    start: systemctl start etcd
    check: pgrep etcd
tls: {cacert: ca.crt}
user: root
password: "${PASSWORD}"
abort: {unavailable: 10s}
"""
MEMBER = "members:\n  a:\n    endpoint: http://a:2379\n    via: local\n"


def test_commands_come_from_presets_and_from_the_team():
    target = read_target(WHOLE, "staging.yaml", {"PASSWORD": "secret"})

    assert shell_of(target.members["a"])[-3:] == ("-p", "22", "a.staging.example")
    assert commands_of(target, "a")["kill"] == "systemctl kill --signal=SIGKILL etcd"
    assert commands_of(target, "b")["kill"].startswith("sudo -n /bin/sh -c ")
    assert commands_of(target, "c")["kill"] == "pkill -9 etcd"
    assert abilities_of(target)["c"] == {"kill", "start", "check"}
    assert target.abort.unavailable_ms == 10_000


def test_own_commands_replace_those_of_a_preset():
    text = MEMBER + "    unit: etcd\n    start: ./start-etcd\n    cut: ./cut\n"
    found = commands_of(read_target(text, "t.yaml", {}), "a")

    assert (found["start"], found["cut"]) == ("./start-etcd", "./cut")
    assert found["stop"] == "systemctl stop etcd"


@pytest.mark.parametrize(
    ("keys", "seconds"),
    [("start: ./start", 30), ('start: "true"', 330), ("start_timeout: 2m", 120)],
)
def test_member_that_the_kubelet_starts_gets_more_time(keys, seconds):
    target = read_target(f"{MEMBER}    check: ./check\n    {keys}\n", "t.yaml", {})

    assert start_timeout_s(target, "a") == seconds


def test_json_and_toml_say_the_same(tmp_path):
    members = {"a": {"endpoint": "http://a:2379", "via": "local", "sudo": True, "unit": "etcd"}}
    (tmp_path / "t.json").write_text(json.dumps({"members": members}))
    (tmp_path / "t.toml").write_text(
        '[members.a]\nendpoint = "http://a:2379"\nvia = "local"\nsudo = true\nunit = "etcd"\n'
    )

    assert load_target(tmp_path / "t.json") == load_target(tmp_path / "t.toml")


def test_paths_begin_at_the_folder_of_the_file(tmp_path):
    (tmp_path / "t.yaml").write_text(f"{MEMBER}    unit: etcd\ntls: {{cacert: ca.crt}}\n")

    found = load_target(tmp_path / "t.yaml").tls

    assert found is not None
    assert found.cacert == str(tmp_path / "ca.crt")


@pytest.mark.parametrize(
    ("file", "text", "message"),
    [
        ("t.yaml", "", "t.yaml is empty"),
        ("t.yaml", "members: {}", "t.yaml:1: 'members' is missing"),
        ("t.yaml", "members:\n  a: {endpoint: x:1}", "t.yaml:2: members.a: 'via' is missing"),
        ("t.yaml", f"{MEMBER}    unti: etcd", "t.yaml:5: members.a.unti: unknown key 'unti', did"),
        ("t.yaml", MEMBER, "t.yaml:2: members.a: the member has no commands"),
        ("t.yaml", f"{MEMBER}    kill: x", "t.yaml:2: members.a: 'kill' requires 'check'"),
        (
            "t.yaml",
            f"{MEMBER}    unit: x\n    pod: y",
            "t.yaml:2: members.a: use only one of unit and",
        ),
        ("t.yaml", f"{MEMBER}    pod: y", "t.yaml:5: members.a.pod: 'pod' requires 'kubernetes'"),
        ("t.yaml", MEMBER.replace("local", "a.example"), "t.yaml:4: members.a.via: 'a.example' is"),
        ("t.yaml", MEMBER.replace("a:2379", "a"), "t.yaml:3: members.a.endpoint: invalid endpoint"),
        (
            "t.yaml",
            MEMBER.replace("  a:", "  leader:"),
            "t.yaml:2: members.leader: invalid member name 'leader'",
        ),
        (
            "t.yaml",
            f"{MEMBER}    unit: x\n  b: {{endpoint: 'a:2379', via: local, unit: x}}",
            "t.yaml:6: members.b.endpoint: member a has the same endpoint",
        ),
        (
            "t.yaml",
            f"{MEMBER}    unit: x\nuser: root\npassword: secret",
            "t.yaml:7: password: do not store a password in this file",
        ),
        ("t.yaml", f"{MEMBER}    unit: x\nuser: root", "t.yaml:6: user: 'user' requires either"),
        ("t.toml", "[members.a]\nvia = local", "t.toml:2: invalid TOML"),
        ("t.toml", '[members.a]\nvia = "local"', "t.toml:1: members.a: 'endpoint' is missing"),
        (
            "t.toml",
            '[members.a]\nendpoint = "a:1"\nvia = "local"\nunti = "etcd"',
            "t.toml:4: members.a.unti: unknown key 'unti'",
        ),
    ],
)
def test_mistakes_are_named_with_their_line(file, text, message):
    with pytest.raises(BadDrill) as refused:
        read_target(text, file, {})

    assert refused.value.message.startswith(message)
