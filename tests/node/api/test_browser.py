"""Web pages of other sites cannot use a local cluster. Other programs can."""

from __future__ import annotations

import http.client
import json
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from conclave.cluster.settings.config import ClusterConfig, Identity, load, save
from conclave.node.config import Limits
from conclave.node.flags.flag import read
from conclave.node.flags.flag_table import FLAGS
from conclave.tools.etcd.settings import build_settings
from tests.support.api_member import ApiMember, ServedMember
from tests.support.etcd_process import running_etcd

CHROME = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0"
FIREFOX = "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0"
POWERSHELL = "Mozilla/5.0 (Linux; Ubuntu 24.04; en-US) PowerShell/7.5.0"
NAMED = "https://app.example:8443"


@pytest.fixture(scope="module")
def local() -> Iterator[ServedMember]:
    """A member as `conclave up --cors NAMED` runs it."""
    with ServedMember(ApiMember(), page_origins=(NAMED,)) as served:
        yield served


def ask(
    address: str, headers: Mapping[str, str], method: str = "POST", path: str = "/v3/lease/leases"
) -> tuple[int, str | None, str]:
    """Status, the origin that may read the answer, and the answer."""
    connection = http.client.HTTPConnection(address, timeout=30)
    try:
        body = "{}" if method == "POST" else None
        connection.request(method, path, body, dict(headers))
        response = connection.getresponse()
        allowed = response.getheader("access-control-allow-origin")
        return response.status, allowed, response.read().decode()
    finally:
        connection.close()


@pytest.mark.parametrize(
    "origin",
    [
        "http://localhost",
        "http://localhost:5173",
        "https://localhost:8443",
        "http://127.0.0.1:3000",
        "http://127.8.9.1",
        "http://[::1]:3000",
        "http://0.0.0.0:8000",
        "http://app.localhost:3000",
        NAMED,
    ],
)
def test_pages_on_loopback_and_listed_pages_are_allowed(local: ServedMember, origin: str) -> None:
    for method in ("OPTIONS", "POST"):
        status, allowed, _ = ask(local.address, {"Origin": origin, "User-Agent": CHROME}, method)

        assert (status, allowed) == (200, origin)


@pytest.mark.parametrize(
    "origin",
    [
        "http://shop.example",
        "https://shop.example:2379",
        "http://localhost.shop.example",
        "http://127.0.0.1.shop.example",
        "http://shop.example#localhost",
        "http://192.168.1.7:3000",
        "https://app.example",
        "http://app.example:8443",
        "null",
        "",
        "chrome-extension://abcdef",
        "http://[",
    ],
)
def test_pages_of_other_sites_are_refused(local: ServedMember, origin: str) -> None:
    for method in ("OPTIONS", "POST"):
        status, allowed, body = ask(local.address, {"Origin": origin}, method)

        assert (status, allowed) == (403, None)
        assert "conclave up --cors" in body or method == "OPTIONS"


BROWSERS: list[dict[str, str]] = [
    {"User-Agent": CHROME},
    {"User-Agent": FIREFOX},
    {"Sec-Fetch-Site": "same-origin"},
]


@pytest.mark.parametrize("headers", BROWSERS, ids=str)
@pytest.mark.parametrize(
    ("host", "status"),
    [
        ("shop.example:2379", 403),
        ("localhost.shop.example", 403),
        ("localhost:2379", 200),
        ("LOCALHOST:2379", 200),
        ("127.0.0.1:2379", 200),
        ("[::1]:2379", 200),
        ("192.168.1.7:2379", 200),
        ("n1.localhost", 200),
        ("app.example:2379", 200),
    ],
)
def test_browser_may_not_use_a_name_that_dns_can_redirect(
    local: ServedMember, headers: dict[str, str], host: str, status: int
) -> None:
    assert ask(local.address, {"Host": host, **headers}, "GET", "/version")[0] == status


@pytest.mark.parametrize(
    "agent", ["curl/8.0", "python-requests/2.32", "Go-http-client/1.1", POWERSHELL, ""]
)
@pytest.mark.parametrize("host", ["etcd", "etcd.default.svc:2379", "shop.example", "a_b"])
def test_other_programs_may_use_any_name(local: ServedMember, agent: str, host: str) -> None:
    headers = {"Host": host, "User-Agent": agent, "Sec-Fetch-Mode": "cors"}  # as Node's fetch

    assert ask(local.address, headers)[0] == 200


def single_member(*flags: str) -> ServedMember:
    """A member as `conclave-etcd` runs it."""
    return ServedMember(ApiMember(build_settings(read(flags, {}, FLAGS)).limits))


@pytest.mark.parametrize(
    ("flags", "origin", "answer"),
    [
        ([], "https://shop.example", (403, None)),
        ([], "http://localhost:5173", (200, "http://localhost:5173")),
        (["--cors="], "https://shop.example", (403, None)),
        (["--cors=*"], "https://shop.example", (200, "*")),
        ([f"--cors={NAMED}"], NAMED, (200, NAMED)),
        ([f"--cors={NAMED}"], "https://shop.example", (403, None)),
        ([f"--cors={NAMED}"], "http://localhost:5173", (403, None)),
        ([f"--cors=loopback,{NAMED}"], "http://localhost:5173", (200, "http://localhost:5173")),
    ],
)
def test_single_member_serves_the_pages_of_its_flag(
    flags: list[str], origin: str, answer: tuple[int, str | None]
) -> None:
    with single_member(*flags) as served:
        assert ask(served.address, {"Origin": origin})[:2] == answer


def test_single_member_names_its_own_flag() -> None:
    with single_member() as served:
        _, _, body = ask(served.address, {"Origin": NAMED})

    assert f"restart conclave-etcd with --cors {NAMED}" in body
    assert "conclave up" not in body


@pytest.mark.parametrize(("flags", "status"), [([], 403), (["--host-whitelist=db.example"], 200)])
def test_browser_may_use_a_name_of_the_host_whitelist(flags: list[str], status: int) -> None:
    headers = {"Host": "db.example:2379", "User-Agent": CHROME}
    with single_member(*flags) as served:
        assert ask(served.address, headers, "GET", "/version")[0] == status


@pytest.mark.e2e
def test_listed_hosts_are_those_of_etcd(tmp_path: Path) -> None:
    limits = Limits(host_whitelist=("a.example", "::1"))
    names = ["a.example", "a.example:1", "[::1]:2379", "b.example", "127.0.0.1:1", "localhost"]
    with (
        running_etcd(tmp_path, "--host-whitelist=a.example,::1") as etcd,
        ServedMember(ApiMember(limits)) as served,
    ):
        ours, theirs = (
            [ask(address, {"Host": name}, "GET", "/version")[0] for name in names]
            for address in (served.address, etcd.address)
        )

    assert ours == theirs == [200, 200, 200, 421, 421, 421]


def test_cluster_of_an_older_release_refuses_foreign_pages(tmp_path: Path) -> None:
    """Format 1 stored the defaults of that release."""
    path = tmp_path / "cluster.json"
    config = ClusterConfig(cors="*", max_concurrent_streams=10_000, max_txn_ops=7)
    save(path, config, Identity.draw(config.names))
    assert load(path)[0] == config  # type: ignore[index]

    path.write_text(json.dumps({**json.loads(path.read_text()), "format": 1}))

    assert load(path)[0] == ClusterConfig(max_txn_ops=7)  # type: ignore[index]


@pytest.mark.parametrize(
    ("cors", "origins"),
    [
        ("loopback", ()),
        ("", ()),
        ("*", None),
        (f"{NAMED},*", None),
        (f"loopback,{NAMED}", (NAMED,)),
        (NAMED, (NAMED,)),
    ],
)
def test_cors_lists_the_allowed_pages(cors: str, origins: tuple[str, ...] | None) -> None:
    assert ClusterConfig(cors=cors).page_origins() == origins
