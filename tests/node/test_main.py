"""One member as a real process: it serves, keeps its data, and reports why it ends."""

from __future__ import annotations

import errno
import os
import signal
import tempfile
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from conclave.node.__main__ import EXIT_CONFIG, EXIT_HELD, ProcessContext, run_until_end
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.config import MemberSpec, NodeConfig
from conclave.node.member.process import EXIT_LIFELINE
from conclave.node.metrics.event_log import EventLog
from conclave.node.metrics.status_page import create_page
from conclave.node.proto import rpc
from conclave.store.config import StoreConfig
from conclave.store.fatal import EXIT_QUARANTINE, EXIT_STORAGE
from conclave.store.leveldb import LevelDBEngine
from conclave.transport.claim import Claim
from tests.support.real_members import Child


class Place:
    """The directories and the status page of one member."""

    def __init__(self, path: Path, run: str) -> None:
        self.children: list[Child] = []
        page = path / "page"
        page.touch()
        create_page(str(page))
        spec = MemberSpec(id=1, name="n1", client_host="127.0.0.1", client_port=0)
        self.config = NodeConfig(
            cluster_id=1,
            member_id=1,
            members=(spec,),
            data_directory=str(path / "n1" / "db"),
            run_directory=run,
            log_path="",
            page_path=str(page),
            bootstrap=True,
            campaign_first=True,
        )
        (path / "n1").mkdir()

    def start(self, **changes: object) -> Child:
        child = Child(msgspec.structs.replace(self.config, **changes))
        self.children.append(child)
        return child


@pytest.fixture
def place(tmp_path: Path) -> Iterator[Place]:
    with tempfile.TemporaryDirectory(prefix="cn-", dir="/tmp") as run:
        place = Place(tmp_path, run)
        yield place
        for child in place.children:
            child.end()


def put(client: EtcdClient, key: bytes, value: bytes) -> None:
    client.put(rpc.PutRequest(key=key, value=value))


def test_sigterm_ends_a_member_cleanly(place: Place) -> None:
    child = place.start()
    with child.serving() as client:
        put(client, b"a", b"1")

        child.process.send_signal(signal.SIGTERM)
        child.wait_for("stopping")

        assert child.ended() == 0


def test_member_ends_with_its_supervisor(place: Place) -> None:
    child = place.start()
    child.wait_for("serving")

    os.close(child.lifeline)
    child.lifeline = os.open(os.devnull, os.O_RDONLY)

    assert child.ended() == EXIT_LIFELINE


def test_empty_directory_of_a_member_with_a_history_is_quarantined(place: Place) -> None:
    child = place.start(bootstrap=False)

    reason = child.wait_for("quarantined")["reason"]

    assert "no data" in str(reason)
    assert child.ended() == EXIT_QUARANTINE


def test_unreadable_state_at_the_start_is_quarantined(place: Place) -> None:
    """The start has verified the log, and the state machine finds the damage."""
    child = place.start()
    with child.serving() as client:
        for number in range(30):
            put(client, b"key %d" % number, b"value %d " % number * 90)
    child.process.send_signal(signal.SIGTERM)
    assert child.ended() == 0
    directory = Path(place.config.data_directory)
    engine = LevelDBEngine(directory, StoreConfig())
    engine.compact(b"", b"")
    engine.close()
    (table,) = directory.glob("*.ldb")
    content = bytearray(table.read_bytes())
    content[content.rindex(b"value 20")] ^= 1
    table.write_bytes(content)

    child = place.start()
    reason = child.wait_for("quarantined")["reason"]

    assert str(reason) == "data corruption detected at startup: Corruption: block checksum mismatch"
    assert child.ended() == EXIT_QUARANTINE


def test_address_in_use_is_refused(place: Place) -> None:
    claim = Claim(f"{place.config.run_directory}/{1:016x}.lock")

    child = place.start()
    child.wait_for("refused")

    assert child.ended() == EXIT_HELD
    claim.close()


def test_missing_status_page_is_a_configuration_error(place: Place) -> None:
    child = place.start(page_path="/nowhere")

    child.wait_for("refused")

    assert child.ended() == EXIT_CONFIG


def test_full_disk_is_a_storage_failure(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> int:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr("conclave.node.__main__.serve", refuse)

    assert run_until_end(place.config, ProcessContext(EventLog(2, None))).code == EXIT_STORAGE
