"""`conclave kv -w …` prints what etcdctl prints, byte for byte, for the same answers."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator

import pytest

from conclave.node.proto import kv, rpc
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.kv_output import answer_bytes, go_quote, watch_bytes
from tests.support.command import RunConclave
from tests.support.etcd_choice import is_before
from tests.support.etcd_process import running_etcd
from tests.support.etcdctl import BINARY, Etcdctl

pytestmark = pytest.mark.e2e

AWKWARD = b'v\n\x01"\\\xc3\xa9\xff\xc2\xa0\xf0\x9f\x98\x80\xed\xa0\x80'
FORMATS = ("simple", "fields", "json", "protobuf")


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A real etcd with some keys."""
    with running_etcd(tmp_path_factory.mktemp("etcd")) as etcd:
        etcdctl = Etcdctl([etcd.address])
        lease = etcdctl.done("lease", "grant", "600").split()[1]
        subprocess.run(
            [BINARY, f"--endpoints={etcd.address}", "put", 'k"1'],
            input=AWKWARD,
            check=True,
            capture_output=True,
        )
        for value in ("1", "2"):
            etcdctl.done("put", "k2", value, "--lease", lease)
        etcdctl.done("put", "k3", "")
        yield etcd.address


def both(run: RunConclave, address: str, *words: str) -> tuple[bytes, bytes]:
    """Standard output of etcdctl and of `conclave kv`."""
    theirs = subprocess.run(
        [BINARY, f"--endpoints={address}", *words], check=True, capture_output=True, timeout=60
    )
    ours = run("kv", *words, "--endpoints", address)
    assert ours.exit_code == 0, ours.output
    return theirs.stdout, ours.stdout_bytes


@pytest.mark.parametrize("form", FORMATS)
@pytest.mark.parametrize("words", [["k", "--prefix"], ["k", "--prefix", "--keys-only"], ["none"]])
@pytest.mark.parametrize("more", [[], ["--hex"]])
def test_get(run: RunConclave, address: str, form: str, words: list[str], more: list[str]) -> None:
    if more and form == "fields" and is_before(3, 6):
        pytest.skip("this etcdctl is older than 3.6, which prints IDs in hex")
    theirs, ours = both(run, address, "get", *words, "-w", form, *more)

    assert ours == theirs


@pytest.mark.parametrize("words", [["--print-value-only", "--hex"], ["--count-only", "-w=fields"]])
def test_get_of_a_part(run: RunConclave, address: str, words: list[str]) -> None:
    theirs, ours = both(run, address, "get", "k", "--prefix", *words)

    assert ours == theirs


HEADER = rpc.ResponseHeader(cluster_id=14841639068965178418, member_id=7, revision=18, raft_term=2)
PAIR = kv.KeyValue(key=b"p", create_revision=16, mod_revision=17, version=2, value=b"2")
JSON_HEADER = (
    '{"header":{"cluster_id":14841639068965178418,"member_id":7,"revision":18,"raft_term":2}'
)
JSON_PAIR = '{"key":"cA==","create_revision":16,"mod_revision":17,"version":2,"value":"Mg=="}'


def test_put_and_del_in_json() -> None:
    """As etcdctl 3.5 printed it."""
    put = rpc.PutResponse(header=HEADER, prev_kv=PAIR)
    deleted = rpc.DeleteRangeResponse(header=HEADER, deleted=1, prev_kvs=[PAIR])

    assert answer_bytes(rpc.PutResponse(header=HEADER), "json").decode() == f"{JSON_HEADER}}}\n"
    assert answer_bytes(put, "json").decode() == f'{JSON_HEADER},"prev_kv":{JSON_PAIR}}}\n'
    assert answer_bytes(deleted, "json").decode() == (
        f'{JSON_HEADER},"deleted":1,"prev_kvs":[{JSON_PAIR}]}}\n'
    )


def test_del_in_fields() -> None:
    """As etcdctl 3.5 printed it."""
    deleted = rpc.DeleteRangeResponse(header=HEADER, deleted=1, prev_kvs=[PAIR])

    assert answer_bytes(deleted, "fields").decode().splitlines()[4:] == [
        '"Deleted" : 1',
        '"PrevKey" : "p"',
        '"PrevCreateRevision" : 16',
        '"PrevModRevision" : 17',
        '"PrevVersion" : 2',
        '"PrevValue" : "2"',
        '"PrevLease" : 0',
    ]


def test_ids_in_hex() -> None:
    """As etcdctl 3.7 prints them."""
    pair = kv.KeyValue(key=b"a", value=b"1", lease=0x7F, mod_revision=17)
    found = rpc.RangeResponse(header=HEADER, kvs=[pair], count=1)
    event = kv.Event(kv=pair, prev_kv=PAIR)

    got = answer_bytes(found, "fields", in_hex=True).decode()
    watched = watch_bytes(rpc.WatchResponse(header=HEADER, events=[event]), "fields", in_hex=True)

    for lines in (got, watched.decode()):
        assert lines.startswith('"ClusterID" : cdf818194e3a8c32\n"MemberID" : 7\n"Revision" : 18\n')
        assert '"ModRevision" : 17\n' in lines
        assert '\n"Lease" : 000000000000007f\n' in lines


@pytest.mark.parametrize("form", ["fields", "json", "protobuf"])
def test_watch(run: RunConclave, address: str, form: str) -> None:
    words = ["watch", "k2", "--rev=1", "--prev-kv", f"--write-out={form}"]

    ours = run("kv", *words, "--count=2", "--endpoints", address).stdout_bytes
    if is_before(3, 7):
        ours = ours.replace(b',"CancelReason":""', b"")
    with subprocess.Popen(
        [BINARY, f"--endpoints={address}", *words], stdout=subprocess.PIPE, stdin=subprocess.DEVNULL
    ) as etcdctl:
        assert etcdctl.stdout is not None
        theirs = etcdctl.stdout.read(len(ours))
        etcdctl.kill()

    assert ours == theirs


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["-w", "table"], "table not supported as output format"),
        (["-w", "json", "--print-value-only"], "only for --write-out=simple"),
        (["-w", "json", "--json"], "are mutually exclusive"),
    ],
)
def test_formats_that_etcdctl_does_not_have(run: RunConclave, words: list[str], said: str) -> None:
    result = run("kv", "get", "a", *words, "--endpoints", "127.0.0.1:1")

    assert result.exit_code == Exit.USAGE
    assert said in result.stderr


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (b"a b", '"a b"'),
        (b"\x7f\x00\t", r'"\x7f\x00\t"'),
        ("\u200b\ufeff\U000e0001".encode(), r'"\u200b\ufeff\U000e0001"'),
    ],
)
def test_quoted_as_by_go(data: bytes, text: str) -> None:
    assert go_quote(data) == text
