"""A real S3 server on loopback: SeaweedFS, with one bucket and one account."""

import json
import shutil
import signal
import subprocess
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from obstore.store import S3Store

from conclave import syscalls
from tests.support.polling import until
from tests.support.ports import free_block

BUCKET = "backups"
ACCESS_KEY, SECRET_KEY = "AKIAOFTHETESTS", "secret-of-the-tests"
PARTS = ("master", "volume", "filer", "s3")


class S3Server:
    """It keeps its objects between `stop` and `start`."""

    def __init__(self, program, directory, first_port):
        self._program, self._directory, self._process = program, directory, None
        base = first_port or free_block(2 * len(PARTS))
        self._ports = {part: base + 2 * number for number, part in enumerate(PARTS)}
        self.endpoint = f"http://127.0.0.1:{self._ports['s3']}"
        self.environment = {
            "AWS_ENDPOINT_URL": self.endpoint,
            "AWS_ACCESS_KEY_ID": ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
        }
        directory.mkdir(exist_ok=True)
        self.accept(ACCESS_KEY)

    def accept(self, *key_ids):
        """Replace the access keys. The server reads them when it starts."""
        keys = [{"accessKey": each, "secretKey": SECRET_KEY} for each in key_ids]
        account = {"name": "tests", "credentials": keys, "actions": ["Read", "Write", "List"]}
        (self._directory / "s3.json").write_text(json.dumps({"identities": [account]}))

    def start(self):
        options = ["-dir=.", "-ip=127.0.0.1", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"]
        options += ["-master.volumeSizeLimitMB=256", "-volume.max=32", "-volume.minFreeSpace=0"]
        options += ["-master.raftHashicorp", "-filer.localSocket=f.sock", "-s3.localSocket=s.sock"]
        for part, port in self._ports.items():
            options += [f"-{part}.port={port}", f"-{part}.port.grpc={port + 1}"]
        with open(self._directory / "log", "ab") as log:
            self._process = subprocess.Popen(
                [self._program, "-logdir=.", "server", *options],
                cwd=self._directory,
                stdout=log,
                stderr=log,
                preexec_fn=syscalls.die_with_parent,
            )
        until(self._has_bucket, "the S3 server", 60)

    def _has_bucket(self):
        assert self._process.poll() is None, (self._directory / "log").read_text()[-2000:]
        with suppress(OSError):
            urlopen(f"{self.endpoint}/status", timeout=5).close()
            folder = f"http://127.0.0.1:{self._ports['filer']}/buckets/{BUCKET}/"
            with suppress(HTTPError):  # it exists
                urlopen(Request(folder, method="POST"), timeout=5).close()
            urlopen(folder, timeout=5).close()
            return True
        return False

    def objects(self):
        """The contents of all, by their keys."""
        config = {name.lower(): value for name, value in self.environment.items()}
        store = S3Store(BUCKET, config=config, client_options={"allow_http": True})
        keys = [each["path"] for each in store.list().collect()]
        return {key: bytes(store.get(key).bytes()) for key in keys}

    @contextmanager
    def paused(self):
        """The server accepts connections, and does not respond."""
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def stop(self):
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        for part, port in self._ports.items():  # no option moves these sockets
            Path(f"/tmp/seaweedfs-{part}-grpc-{port + 1}.sock").unlink(missing_ok=True)


@contextmanager
def running_s3(directory, first_port=0):
    """Without the program, the test is skipped."""
    program = shutil.which("weed") or pytest.skip("weed is not installed")
    server = S3Server(program, directory, first_port)
    try:
        server.start()
        yield server
    finally:
        server.stop()
