"""The inspection of a member, by the real shell on a directory of the test."""

import asyncio
import json
import os
import shutil
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import yaml

from conclave.cluster.drivers.last_seen import LastSeen
from conclave.cluster.drivers.machines.control import Control
from conclave.cluster.drivers.machines.inspector import Inspector
from conclave.cluster.engine.etcd_log import write_seed
from conclave.cluster.engine.external.machine import ENVIRONMENT_FILES, Machine
from conclave.cluster.members.rules.may_start import loss_of, may_start
from conclave.cluster.members.rules.member import Member
from conclave.tools.drill.target.preset import static_pod_preset, unit_preset

IDS = 7, os.getpid()
"""A process is found by the IDs in its log, so parallel tests need their own."""
AS_ROOT = pytest.mark.skipif(os.getuid() != 0, reason="needs root")


class Host:
    """A machine with a store, a program named etcd, and the text that its `settings` print."""

    def __init__(self, folder):
        self.folder, self.data, self.program = folder, folder / "it's data", folder / "etcd"
        self.data.mkdir()
        write_seed(self.data / "member", *IDS)
        (self.data / "member/snap/db").write_text("keys")
        shutil.copy("/bin/sh", self.program)
        (folder / "data").symlink_to(self.data)

    def inspector(self, form=None, settings="", **commands):
        (self.folder / "settings").write_text(self.filled(settings))
        commands = {"check": "false", **commands}
        commands |= {"settings": f"cat {self.folder}/settings"} if form else {}
        machine = Machine(commands=commands, form=form, data_dir=str(self.data))
        control = Control("a", machine, self.folder / "log", "", "the hint")
        return Inspector(control, LastSeen(self.folder / "seen.json"))

    def member(self, *settings, serves=False, **commands):
        inspector = self.inspector(*settings, **commands)
        found = asyncio.run(inspector.inspect(IDS, serves=serves, with_release=True))
        return Member(name="a", inspection=found)

    def refusal(self, *settings, with_new_store=False, **commands):
        found = may_start(self.member(*settings, **commands), with_new_store=with_new_store)
        return found and found.message

    def filled(self, text):
        return text.replace("HERE", str(self.folder))


@pytest.fixture
def host(tmp_path):
    return Host(tmp_path)


def unit(flags, properties="", files=""):
    command = f"{{ path=HERE/etcd ; argv[]=HERE/etcd {flags} ; ignore_errors=no ; pid=0 }}"
    return "unit", f"ExecStart={command}\n{properties}\n{ENVIRONMENT_FILES}\n{files}"


def container(*flags):
    mounts = [{"Source": "HERE", "Destination": "/host"}]
    found = {"Path": "etcd", "Args": flags, "Config": {"Env": None}, "Mounts": mounts}
    return "container", json.dumps([found])


def static_pod(*command, **more):
    mounts = [{"name": "all", "mountPath": "/host"}]
    spec = {
        "containers": [{"name": "etcd", "command": list(command), "volumeMounts": mounts, **more}],
        "volumes": [{"name": "all", "hostPath": {"path": "HERE"}}],
    }
    return "static-pod", yaml.safe_dump({"spec": spec})


DATA, INSIDE, FORCED = "--data-dir=HERE/data", "--data-dir=/host/data", "--force-new-cluster"
TLS = "--listen-peer-urls=https://192.0.2.1:2380 --peer-cert-file=HERE/peer.crt"


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        (unit(DATA), None),
        (unit("--data-dir HERE/data --unknown value"), None),
        (unit(f"{DATA} {FORCED}"), f"its unit has {FORCED}"),
        (unit(f"{DATA} -force-new-cluster=1"), FORCED),
        (unit(f"{DATA} {FORCED}=false"), None),
        (unit(f"{DATA} $MORE", f'Environment="MORE=--name a {FORCED}"'), FORCED),
        (unit(DATA, files='ETCD_FORCE_NEW_CLUSTER="true"'), FORCED),
        (unit(DATA, files="# ETCD_FORCE_NEW_CLUSTER=true"), None),
        (unit(DATA, "Environment=ETCD_FORCE_NEW_CLUSTER=true", "ETCD_FORCE_NEW_CLUSTER=0"), None),
        (unit(DATA, files="ETCD_DATA_DIR=/else"), "conflicting environment variable"),
        (unit(DATA, "ETCD_FORCE_NEW_CLUSTER=true"), FORCED),
        (unit(DATA, files="ETCD_SNAPSHOT_COUNT=10000 # tuned"), "invalid value"),
        (unit(DATA, files="ETCD_HEARTBEAT_INTERVAL=500"), "at least as 5 times"),
        (unit(f"{DATA} --heartbeat-interval=500 --election-timeout=2500"), None),
        (unit(DATA, files="ETCD_AUTO_COMPACTION_RETENTION=1d"), 'invalid value "1d"'),
        (unit(f"{DATA} --auto-compaction-mode=revision --auto-compaction-retention=5m"), None),
        (unit(f"{DATA} --log-level=verbose"), "is not one of"),
        (unit(f"{DATA} --listen-peer-urls=http://a:2380"), "expected IP in URL"),
        (static_pod("etcd", INSIDE, "--listen-peer-urls=http://$(POD_IP):2380"), None),
        (unit(""), "has the data directory /default.etcd"),
        (unit("--data-dir=data", "WorkingDirectory=HERE"), None),
        (unit(f"{DATA} --wal-dir=HERE/wal"), "may be in another directory"),
        (unit(DATA, "LoadState=masked"), "its unit is masked"),
        (unit(DATA, "User=no-such-account"), "does not exist"),
        (unit(f"{DATA} {TLS}"), "peer.crt is missing"),
        (unit(f"{DATA} {TLS}", "ExecStartPre={ path=/bin/issue }"), None),
        (unit(f"{DATA} --peer-cert-file=HERE/peer.crt"), None),
        (unit("--config-file=HERE/etcd.yml"), "etcd.yml is missing"),
        (container(INSIDE), None),
        (container("--data-dir=/host/else"), "/else, not"),
        (container(INSIDE, FORCED), f"its container has {FORCED}"),
        (static_pod("etcd", INSIDE), None),
        (static_pod("etcd", INSIDE, args=[FORCED]), f"its manifest has {FORCED}"),
        (static_pod("etcd", env=[{"name": "ETCD_FORCE_NEW_CLUSTER", "value": "true"}]), FORCED),
        (static_pod("sh", "-c", f"exec etcd {INSIDE} {FORCED}"), FORCED),
        (static_pod("etcd", "--data-dir=/restored"), "/restored is on no volume"),
        (static_pod("etcd", INSIDE, "--quota-backend-bytes=8G"), "invalid value"),
        (("static-pod", "spec: ["), "not a valid pod"),
        (("command", f"{DATA} # {FORCED}"), None),
        (("command", "ETCD_FORCE_NEW_CLUSTER=true etcd"), FORCED),
    ],
)
def test_configuration_is_read_as_etcd_reads_it(host, settings, reason):
    found = host.refusal(*settings)

    assert reason in found if reason else found is None


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        ("force-new-cluster: false\nclient-cert-oth: true", None),
        ("Force-New-Cluster: yes", f"etcd.yml has {FORCED}"),
        ("log-outputs: stderr", "log-outputs must be a list"),
        ("log-outputs: [stderr]", None),
        ("name: [", "etcd would refuse its configuration"),
    ],
)
def test_configuration_file_replaces_the_flags(host, content, reason):
    (host.folder / "etcd.yml").write_text(host.filled(f"data-dir: HERE/data\n{content}"))

    found = host.refusal(*unit(f"--config-file HERE/etcd.yml {FORCED}"))

    assert reason in found if reason else found is None


def test_missing_program_and_removed_flag_are_found_before_a_stop(host):
    old = unit(f"{DATA} --experimental-max-learners=2")

    assert host.refusal(*old, version="echo etcd Version: 3.6.18") is None
    assert "3.7.5 no longer has --experimental" in host.refusal(*old, version="echo 3.7.5")
    assert "'version' command fails: broken" in host.refusal(*old, version="echo broken; false")
    host.program.unlink()
    assert "etcd is missing" in host.refusal(*old)


@AS_ROOT
def test_store_that_its_account_may_not_use_is_refused():
    with TemporaryDirectory() as folder:  # the parents of `tmp_path` are private
        os.chmod(folder, 0o755)
        host, settings = Host(Path(folder)), unit(DATA, "User=nobody")

        assert "nobody may not write to" in host.refusal(*settings)
        assert "nobody may not write to" in host.refusal(*settings, with_new_store=True)
        shutil.rmtree(host.data / "member")
        assert host.refusal(*settings, with_new_store=True) is None


def test_presets_read_patterns_of_files_and_a_second_manifest(host, monkeypatch):
    (host.folder / "a.env").write_text("ETCD_FORCE_NEW_CLUSTER=true")
    shown = f"{unit(DATA)[1].splitlines()[0]}\nEnvironmentFiles=HERE/*.env (ignore_errors=yes)"
    (systemctl := host.folder / "systemctl").write_text(f"#!/bin/sh\necho '{host.filled(shown)}'")
    systemctl.chmod(0o755)
    monkeypatch.setenv("PATH", f"{host.folder}:{os.environ['PATH']}")
    assert FORCED in host.refusal("unit", subprocess.getoutput(unit_preset("etcd").settings))

    _, pod = static_pod("etcd", INSIDE, "--listen-peer-urls=http://192.0.2.1:2380")
    (manifest := host.folder / "etcd.yaml").write_text(host.filled(pod))
    settings = static_pod_preset(str(manifest)).settings
    assert host.refusal("static-pod", subprocess.getoutput(settings)) is None
    (host.folder / "settings").unlink()
    shutil.copy(manifest, f"{manifest}.bak")
    assert "may run" in host.refusal("static-pod", subprocess.getoutput(settings))


@pytest.mark.skipif(not shutil.which("openssl"), reason="needs openssl")
def test_key_of_another_certificate_is_refused(host):
    for name in ("peer", "other"):
        words = f"req -x509 -newkey ed25519 -nodes -subj /CN=a -keyout {name}.key -out {name}.crt"
        subprocess.run(["openssl", *words.split()], cwd=host.folder, check=True)

    assert host.refusal(*unit(f"{DATA} {TLS} --peer-key-file=HERE/peer.key")) is None
    assert "not the key" in host.refusal(*unit(f"{DATA} {TLS} --peer-key-file=HERE/other.key"))


def test_new_store_follows_a_link_to_a_new_disk(host):
    (host.folder / "disk/lost+found").mkdir(parents=True)
    shutil.rmtree(host.data)
    host.data.symlink_to(host.folder / "disk/etcd")
    assert host.refusal(with_new_store=True) is None

    write_seed(seed := host.folder / "seed", *IDS)
    asyncio.run(host.inspector().control.send(seed, f"{os.getuid()}:{os.getgid()}"))

    assert (host.folder / "disk/etcd/member.new").is_dir()


def test_script_is_searched_for_the_flag(host):
    (script := host.folder / "run").write_text(f"# {FORCED}\netcd {FORCED}=false")
    assert host.refusal(start=f"sh {script}") is None

    script.write_text(f"etcd {FORCED}")
    assert FORCED in host.refusal(start=f"sh {script}")
    assert FORCED in host.refusal(start=f"etcd {FORCED} &")


@pytest.mark.parametrize("prints_pid", [True, False])
def test_flags_of_the_last_process_stand_for_a_script(host, prints_pid):
    (host.data / "member/wal").rename(host.folder / "wal")
    assert loss_of(host.member()) is None
    assert "may be in another directory" in host.refusal()

    variables = {"ETCD_DATA_DIR": "data", "ETCD_WAL_DIR": "wal"}
    with open(next(host.folder.glob("wal/*.wal"))) as log:
        process = subprocess.Popen(
            [host.program], env=variables, cwd=host.folder, stdin=subprocess.PIPE, stderr=log
        )
    check = f"echo {process.pid}" if prints_pid else "true"
    assert host.member(check=check, serves=True).inspection.store.is_whole
    process.communicate()

    assert host.refusal() is None
    shutil.rmtree(host.folder / "wal")
    assert "wal has no log" in loss_of(host.member())


def test_process_without_the_flag_counts_even_without_a_quorum(host):
    def run(serves, **variables):
        variables["ETCD_DATA_DIR"] = "data"
        with open(next(host.data.glob("member/wal/*.wal"))) as log:
            process = subprocess.Popen(
                [host.program], env=variables, cwd=host.folder, stdin=subprocess.PIPE, stderr=log
            )
        host.member(check=f"echo {process.pid}", serves=serves)
        process.communicate()

    run(serves=True, ETCD_FORCE_NEW_CLUSTER="true")
    assert FORCED in host.refusal()

    run(serves=False)
    assert host.refusal() is None


def test_empty_directory_is_lost_only_where_the_store_was_seen(host):
    (host.data / "member").rename(host.folder / "member")
    assert loss_of(host.member()) is None

    (host.folder / "member").rename(host.data / "member")
    host.member(check="true", serves=True)
    shutil.rmtree(host.data / "member")
    assert loss_of(host.member()) is not None

    seen = json.loads((host.folder / "seen.json").read_text())
    seen["a"]["mount"] = str(host.data)
    (host.folder / "seen.json").write_text(json.dumps(seen))
    assert loss_of(host.member()) is None
    assert "is not mounted" in host.refusal(with_new_store=True)
    host.data.rmdir()
    assert host.refusal(with_new_store=True) is None


def test_guard_fails_only_once_the_member_has_become_worse(host):
    inspector = host.inspector(*unit(DATA))
    asyncio.run(inspector.inspect(IDS, serves=False, with_release=False))

    def guard():
        return subprocess.run(["sh", "-c", inspector.guard], capture_output=True, check=False)

    assert guard().returncode == 0
    (host.folder / "settings").write_text(f"ExecStart=etcd {FORCED}")
    assert b"would force" in guard().stdout
    shutil.rmtree(host.data / "member")
    assert (guard().returncode, guard().stdout[:17]) == (1, b"its store is gone")
