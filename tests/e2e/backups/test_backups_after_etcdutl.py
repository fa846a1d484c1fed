"""A restore with `etcdutl` begins a new history of the backups, and a compaction does not."""

import subprocess

import pyrage
import pytest

from tests.support.home import at_home
from tests.support.polling import until
from tests.support.ports import free_block

pytestmark = [pytest.mark.e2e, pytest.mark.long]


class Etcd:
    """One real member, whose ID stays the same in a restore."""

    def __init__(self, root):
        port = free_block(2)
        self.root, self.url, self.process = root, f"http://127.0.0.1:{port}", None
        self.peer = f"http://127.0.0.1:{port + 1}"
        self.cluster = (
            f"--initial-advertise-peer-urls={self.peer}",
            f"--initial-cluster=default={self.peer}",
        )

    def run(self, *command):
        subprocess.run(command, cwd=self.root, check=True, capture_output=True)

    def ctl(self, *words):
        self.run("etcdctl", "--endpoints", self.url, "--command-timeout=30s", *words)

    def start(self, name):
        urls = [f"--{kind}-client-urls={self.url}" for kind in ("listen", "advertise")]
        command = "etcd", f"--data-dir={name}", f"--listen-peer-urls={self.peer}", *urls
        self.process = subprocess.Popen(
            [*command, *self.cluster], cwd=self.root, stderr=subprocess.DEVNULL
        )

    def stop(self):
        self.process.terminate()
        self.process.wait()


@pytest.fixture
def etcd(tmp_path):
    (made := Etcd(tmp_path)).start("one")
    yield made
    made.stop()


@pytest.mark.parametrize(
    ("is_encrypted", "restore", "compacts"),
    [
        (False, (), True),
        (True, (), False),
        (True, ("--bump-revision=1000", "--mark-compacted"), False),
        (True, None, True),
    ],
)
def test_only_a_restore_leaves_the_recorded_changes_behind(
    etcd, tmp_path, is_encrypted, restore, compacts
):
    key = "--backup-encrypt-to", str(pyrage.x25519.Identity.generate().to_public())
    schedule = "--backup-every", "1h", "--backup-to", "backups", *(key if is_encrypted else ())
    etcd.ctl("put", "base", "1")
    etcd.ctl("snapshot", "save", "old.db")
    with at_home(tmp_path) as home:

        def flush():
            until(lambda: home.client("prod").call("snapshot.flush")["saved"], "the changes")

        home.done("connect", "prod", "--endpoints", etcd.url, *schedule)
        flush()
        etcd.ctl("put", "order", "paid")
        flush()
        home.done("down", "-c", "prod")
        etcd.stop()
        if restore is not None:
            words = "etcdutl", "snapshot", "restore", "old.db", "--data-dir=two"
            etcd.run(*words, *etcd.cluster, *restore)
        etcd.start("one" if restore is None else "two")
        for _ in range(5):
            etcd.ctl("put", "base", "2")
        for _ in range(20 if restore == () else 0):  # its log is then as long as the old one
            etcd.ctl("lease", "grant", "600")
        if compacts:
            etcd.ctl("compact", "--physical", "7")

        home.done("connect", "prod")
        flush()

        first, _ = home.document("snapshot", "ls", "-c", "prod")["snapshots"]
        assert bool(first["kept"]) == (restore is not None)
