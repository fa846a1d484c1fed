"""`conclave diagnose` and its Python method on real clusters, and what their reports contain."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from conclave import AsyncCluster, Cluster
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.settings.tls import ClusterTls
from conclave.node.proto import rpc
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.diagnosis.timeline import LANES
from conclave.transport.tls import ClientFiles
from tests.support.api_client import ApiClient
from tests.support.auth_client import AUTH, AuthClient, authenticate, enable, grant_role
from tests.support.browser import running_browser, visit
from tests.support.home import at_home

pytestmark = pytest.mark.e2e
PASSWORD, VALUE = "password-6f1c", "value-9d2e"


def enable_authentication(endpoint: str, files: ClientFiles) -> str:
    """Return a token of root."""
    with ApiClient(endpoint.removeprefix("https://"), files) as client:
        root = rpc.AuthUserAddRequest(name="root", password=PASSWORD)
        AuthClient(client).call(f"{AUTH}/UserAdd", root, rpc.AuthUserAddResponse)
        grant_role(AuthClient(client), "root", "root")
        enable(client)
        token = rpc.AuthenticateResponse.FromString(authenticate(client, "root", PASSWORD)).token
        assert isinstance(AuthClient(client, token).put(b"key", VALUE.encode()), bytes)
        return token


def test_reports_of_a_protected_cluster_have_no_secret_and_no_value(tmp_path: Path) -> None:
    with (
        at_home(tmp_path) as home,
        Cluster.up(1, ephemeral=True, tls=ClusterTls(own=True), ready_timeout="5m") as cluster,
    ):
        endpoint, tls = cluster.endpoints[0], cluster.tls
        files = ClientFiles(cacert=tls["cacert"], cert=tls["cert"] or "", key=tls["key"] or "")
        token = enable_authentication(endpoint, files)
        access = ["--endpoints", endpoint, "--cacert", files.cacert, "--user", f"root:{PASSWORD}"]
        access += ["--cert", files.cert, "--key", files.key] if files.cert else []
        hidden = [
            PASSWORD,
            VALUE,
            token,
            cluster.client.token()["token"],
            "-----BEGIN",
            str(tmp_path),
        ]

        own = cluster.diagnose(for_=1, report=tmp_path / "own.html")
        outside = home("diagnose", "--for", "1s", "--report", "outside.html", "--json", *access)

    assert outside.returncode in (Exit.DONE, Exit.PARTLY_DONE), outside.stderr
    pages = [(tmp_path / name).read_text() for name in ("own.html", "outside.html")]
    assert all("Linearizable reads" in page for page in pages)
    for text in (*pages, json.dumps(own), outside.stdout):
        assert [secret for secret in hidden if secret in text] == []


@pytest.mark.long
def test_async_diagnosis_writes_a_page_that_a_browser_shows(tmp_path: Path) -> None:
    page = tmp_path / "page.html"

    async def work() -> None:
        async with AsyncCluster.up(3, ephemeral=True, ready_timeout="5m") as cluster:
            with pytest.raises(BadRequest):
                await cluster.diagnose(for_="1s", since="1h")
            assert (await cluster.diagnose(since="1h"))["incidents"] is not None
            await cluster.kill("n3")
            found = await cluster.diagnose(for_="2s", report=page)
            assert ("down", "n3") in [(each["cause"], each["node"]) for each in found["causes"]]

    with at_home(tmp_path):
        asyncio.run(work())

    with running_browser() as browser, visit(browser) as guest:
        guest.page.goto(page.as_uri())
        lanes = guest.page.get_by_role("img", name=LANES)
        assert {"n3", "down"} <= set(lanes.locator("text").all_text_contents())
