"""A URL stands for a file, and a pipe for a key, on the command line and in Python."""

import os
from pathlib import Path

import pytest

from conclave import Cluster
from conclave.cluster.model.errors import BadRequest
from tests.support.home import at_home
from tests.support.packing import new_key, zstd
from tests.support.polling import until
from tests.support.ports import free_block
from tests.support.s3_imitation import imitated_s3
from tests.support.s3_server import BUCKET

pytestmark = pytest.mark.e2e


@pytest.fixture
def home(tmp_path):
    with at_home(tmp_path) as made:
        yield made


def up(*options):
    return "up", "-n", "1", "--ports", str(free_block(3)), *options


def flush(home):
    until(lambda: home.client().call("snapshot.flush")["saved"], "the saved changes")


def test_url_is_used_with_the_credentials_of_the_caller(home, monkeypatch):
    home.done(*up("--backup-every", "1h", "--backup-to", "backups"))
    cluster, url = Cluster("default"), f"s3://{BUCKET}/by hand"
    cluster.kv.put("order", "open")
    flush(home)
    cluster.kv.put("order", "paid")
    with imitated_s3() as s3:
        home.environment |= s3.environment
        for name, value in s3.environment.items():
            monkeypatch.setenv(name, value)

        assert home.document("snapshot", "save", f"{url}/new.db")["path"] == f"{url}/new.db"
        assert cluster.save_snapshot(f"{url}/past/a.gz", revision=2, compress=True)["keys"] == 1
        assert cluster.save_snapshot(f"{url}/new.db")["warnings"] == []

        assert cluster.snapshot_status(f"{url}/new.db")["revision"] == 3
        assert "open" in home.done("kv", "get", "order", "--from", f"{url}/past")
        assert f"{url}/past/a.gz" in home("snapshot", "restore", url, "--yes").stderr
        s3.contents |= {
            f"copy/{each.relative_to(home.directory / 'backups')}": each.read_bytes()
            for each in (home.directory / "backups").rglob("[!.]*")
            if each.is_file()
        }
        assert len(cluster.snapshots(f"s3://{BUCKET}/copy")) == 1
        assert cluster.verify_snapshots(f"s3://{BUCKET}/copy")["started"]
        home.done("snapshot", "restore", f"{url}/past", "--yes")

    assert cluster.kv.get("order") == b"open"
    with pytest.raises(BadRequest, match="looks remote"):
        cluster.reconfigure(backup_to=Path(url))


def test_key_from_a_pipe_reaches_the_supervisor_and_no_file(home, tmp_path, tmp_path_factory):
    key = new_key(tmp_path_factory.mktemp("elsewhere") / "key.txt")
    secret = Path(key.file).read_text().split()[-1]
    outputs = []

    def shell(line):
        done = home.shell(f"cd {tmp_path}; key() {{ cat {key.file}; }}; {line}")
        assert done.returncode == 0, done.stderr
        outputs.append(done.stdout + done.stderr)
        return done.stdout

    home.done(*up("--backup-every", "1h", "--backup-to", "b", "--backup-encrypt-to", key.public))
    cluster = Cluster("default")
    cluster.kv.put("order", "open")
    cluster.save_snapshot(tmp_path / "a.db")
    (tmp_path / "a.age").write_bytes(key.encrypted(zstd.compress((tmp_path / "a.db").read_bytes())))
    flush(home)
    cluster.kv.put("order", "paid")
    flush(home)
    home.client().compact()

    shell("key | conclave kv restore order --rev 2 --yes -v --identity -")  # plans, then applies
    assert cluster.kv.get("order") == b"open"
    shell("cat a.age | conclave snapshot restore - --yes --identity <(key)")
    shell(f"key | conclave {' '.join(up())} -c copy --from-snapshot a.age --identity /dev/stdin")
    assert Cluster("copy").kv.get("order") == b"open"
    shell("conclave down -c copy && conclave up -c copy")
    reader, writer = os.pipe()
    os.write(writer, secret.encode())
    os.close(writer)
    assert cluster.snapshot_status(tmp_path / "a.age", identity=f"/dev/fd/{reader}")["keys"] == 1
    os.close(reader)

    files = [each.read_bytes() for each in tmp_path.rglob("*") if each.is_file()]
    assert not any(secret.encode() in each for each in files)
    assert not any(secret in each or "/proc/" in each for each in outputs)
