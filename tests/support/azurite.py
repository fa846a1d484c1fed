"""Microsoft's emulator of Azure Blob Storage on loopback, with one account and one container."""

import base64
import hmac
import os
import shutil
import subprocess
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import Request, urlopen

import pytest

from conclave import syscalls
from tests.support.polling import until
from tests.support.ports import free_block
from tests.support.s3_server import BUCKET

ACCOUNT, KEY = "tests", base64.b64encode(b"key-of-the-tests").decode()
SEARCH_PATH = f"{Path(__file__).parents[2]}/node_modules/.bin:{os.environ['PATH']}"


def signature(permissions):
    """A shared access signature for the account, such as `rl` to read and to list."""
    fields = {"sp": permissions, "ss": "b", "srt": "co", "se": "2099-01-01T00:00:00Z"}
    version = "2019-12-12"
    signed = f"{ACCOUNT}\n{permissions}\nb\nco\n\n{fields['se']}\n\n\n{version}\n"
    digest = hmac.digest(base64.b64decode(KEY), signed.encode(), "sha256")
    return urlencode(fields | {"sv": version, "sig": base64.b64encode(digest)})


class Azurite:
    def __init__(self, port):
        self.endpoint = f"http://127.0.0.1:{port}/{ACCOUNT}"
        self.environment = {
            "AZURE_STORAGE_ENDPOINT": self.endpoint,
            "AZURE_STORAGE_ACCOUNT": ACCOUNT,
            "AZURE_STORAGE_KEY": KEY,
        }

    def put(self, path, query, **headers):
        url = f"{self.endpoint}/{BUCKET}{path}?{query}&{signature('rwc')}"
        urlopen(Request(url, method="PUT", headers=headers), timeout=30).close()

    def archive(self, key):
        self.put(f"/{key}", "comp=tier", **{"x-ms-access-tier": "Archive"})

    def lease(self, key):
        headers = {"x-ms-lease-action": "acquire", "x-ms-lease-duration": "-1"}
        self.put(f"/{key}", "comp=lease", **headers)


@contextmanager
def running_azurite(directory):
    """Without the program, the test is skipped."""
    program = shutil.which("azurite-blob", path=SEARCH_PATH) or pytest.skip("azurite is missing")
    server = Azurite(port := free_block(1))
    options = ["--blobHost=127.0.0.1", f"--blobPort={port}", "--inMemoryPersistence", "--silent"]
    process = subprocess.Popen(
        [program, *options, "--disableTelemetry"],
        cwd=directory,
        env=os.environ | {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{KEY}"},
        stdout=subprocess.DEVNULL,
        preexec_fn=syscalls.die_with_parent,
    )

    def has_container():
        assert process.poll() is None
        with suppress(OSError):
            server.put("", "restype=container")
            return True
        return False

    try:
        until(has_container, "Azurite", 60)
        yield server
    finally:
        process.kill()
        process.wait()
