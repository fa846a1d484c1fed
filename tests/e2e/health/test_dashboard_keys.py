"""The dashboard's keys in a real browser."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.support.browser import Visit, running_browser, visit
from tests.support.certificates import ServerCertificates
from tests.support.connected import await_health
from tests.support.etcd_cluster import EtcdCluster
from tests.support.home import at_home
from tests.support.live_cluster import DEADLINE_S, LiveCluster

pytestmark = pytest.mark.e2e

expect.set_options(timeout=1_000 * DEADLINE_S)
LARGE = 1_400_000
MANY = 20_000
FILL = """(area, size) => {
    area.style.display = "none"; // the layout of so much text takes seconds
    area.value = "x".repeat(size);
}"""
ROUND_TRIPS = """async () => {
    const { NOTATIONS, shown, unescaped } = await import("/keys/notation.js");
    const { fromText } = await import("/keys/binary.js");
    const texts = ["\\\\", "x41", "\\r\\n", "\\u00e9", "e\\u0301",
        "\\u200d", "\\ufeff", "\\u3164", "😀"];
    const bytes = Array.from({ length: 256 }, (_, byte) => String.fromCharCode(byte));
    const parts = [...bytes, ...texts.map(fromText)];
    const few = [" ", "\\xc3", ...texts.map(fromText)];
    const pairs = (some) => some.flatMap((one) => some.map((other) => one + other));
    const [field, area] = ["input", "textarea"].map((tag) => document.createElement(tag));
    const typed = (control, text) => ((control.value = text), control.value);
    const isKept = (binary, { format, parse }) =>
        format(binary) === null || parse(typed(area, format(binary))) === binary;
    return [...parts, ...pairs(pairs(few)), ...pairs(bytes.slice(0, 34))].filter((binary) =>
        unescaped(typed(field, shown(binary))) !== binary
        || /^ | $|  |[\\0-\\x1f\\u0301\\u200d\\ufeff\\u3164]/.test(shown(binary))
        || !Object.values(NOTATIONS).every((notation) => isKept(binary, notation)));
}"""
"""The byte strings that a notation changes or hides on their way through a text field."""
ROOT = "root", "secret"


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with running_browser() as running:
        yield running


@pytest.fixture
def guest(browser: Browser, cluster: LiveCluster) -> Iterator[Visit]:
    with visit(browser) as made:
        made.open(cluster)
        yield made


@pytest.fixture
def page(guest: Visit) -> Page:
    return guest.page


@pytest.fixture
def client(cluster: LiveCluster) -> Iterator[EtcdClient]:
    with EtcdClient(cluster.endpoints, timeout_s=DEADLINE_S) as made:
        yield made


def put(cluster: LiveCluster, key: bytes, value: bytes) -> None:
    with EtcdClient(cluster.endpoints) as client:
        client.put(rpc.PutRequest(key=key, value=value))


def fill(client: EtcdClient, names: list[bytes]) -> None:
    """Write keys with their names as values."""
    for first in range(0, len(names), 125):
        puts = (rpc.PutRequest(key=name, value=name) for name in names[first : first + 125])
        client.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=each) for each in puts]))


def stored(client: EtcdClient, key: bytes) -> list[tuple[bytes, int]]:
    """The value and the lease of a key."""
    return [(each.value, each.lease) for each in client.range(rpc.RangeRequest(key=key)).kvs]


def enter(page: Page, text: str) -> None:
    page.get_by_role("link", name="Keys").click()
    page.get_by_role("searchbox", name="A key").fill(text)
    page.keyboard.press("Enter")


def button(place: Page | Locator, name: str) -> Locator:
    return place.get_by_role("button", name=name, exact=True)


def delete(page: Page) -> None:
    button(page, "Delete").click()
    button(page.get_by_role("dialog"), "Delete").click()


def test_write_conflicts_with_a_newer_value_and_keeps_its_lease(
    page: Page, client: EtcdClient
) -> None:
    client.put(rpc.PutRequest(key=b"shared", value=b"old"))
    enter(page, "shared")
    page.get_by_label("Allow changes").check()
    expect(page.get_by_label("New value")).to_have_value("old")
    lease = client.lease_grant(600)
    client.put(rpc.PutRequest(key=b"shared", value=b"newer", lease=lease))

    button(page, "Write").click()

    expect(page.locator("#key")).to_contain_text("Conflict: another client has changed the key")
    assert stored(client, b"shared") == [(b"newer", lease)]
    button(page, "Load the new value").click()
    expect(page.get_by_label("New value")).to_have_value("newer")
    page.get_by_label("New value").fill("mine")
    button(page, "Write").click()
    expect(page.get_by_label("Value", exact=True)).to_have_text("mine")
    assert stored(client, b"shared") == [(b"mine", lease)]
    expect(page.locator("#key")).to_contain_text(f"lease {lease:016x}")
    expect(page.locator("#leases")).to_contain_text(f"{lease:016x}")


def test_list_and_open_key_follow_the_cluster(page: Page, client: EtcdClient) -> None:
    client.put(rpc.PutRequest(key=b"live/m", value=b"one"))
    page.get_by_role("link", name="Keys").click()
    page.locator("summary", has_text="live/").click(position={"x": 20, "y": 8})
    button(page, "m").click()
    expect(page.get_by_label("Value", exact=True)).to_have_text("one")
    under_pointer = button(page, "m").bounding_box()

    client.put(rpc.PutRequest(key=b"live/a"))
    client.put(rpc.PutRequest(key=b"live/m", value=b"two"))
    expect(page.get_by_label("Value", exact=True)).to_have_text("two")
    expect(page.locator("details[open] li")).to_have_text(["a", "m"])
    assert button(page, "m").bounding_box() == pytest.approx(under_pointer, abs=1)

    client.delete_range(rpc.DeleteRangeRequest(key=b"live/m"))
    expect(page.locator("details[open] li")).to_have_text(["a"])
    expect(page.locator("#key")).to_contain_text("This key does not exist.")
    expect(page.get_by_label("Value", exact=True)).to_be_hidden()


def test_new_name_gets_an_editor(page: Page, client: EtcdClient) -> None:
    enter(page, "fresh/<b>ключ")
    page.get_by_label("New value").fill("first")
    page.get_by_label("Allow changes").check()
    button(page, "Write").click()

    expect(button(page.locator("#tree"), "fresh/<b>ключ")).to_be_visible()
    assert stored(client, "fresh/<b>ключ".encode()) == [(b"first", 0)]


def test_typed_name_of_a_listed_key_opens_and_writes_that_key(
    page: Page, cluster: LiveCluster, client: EtcdClient
) -> None:
    cluster.home.done("bench", "put", "--total", "250", "-c", cluster.name)
    benched = rpc.RangeRequest(key=b"bench/", range_end=b"bench0")
    before = [each.key for each in client.range(benched).kvs]
    tree = page.locator("#tree")
    page.get_by_role("link", name="Keys").click()
    page.get_by_label("Allow changes").check()
    page.locator("summary", has_text="bench/").click(position={"x": 20, "y": 8})
    first, second = (tree.locator("details .plain").nth(at).inner_text() for at in (0, 1))

    for key, name in zip(before, (first, f"bench/{second}"), strict=False):
        enter(page, name)
        expect(page.locator("#key h3")).to_contain_text(name)
        page.get_by_label("New value").fill("")
        page.get_by_label("Notation").select_option("Hex")
        page.get_by_label("New value").fill("00 ff0d")
        button(page, "Write").click()
        expect(page.get_by_label("Value", exact=True)).to_contain_text("00 ff 0d")
        assert stored(client, key) == [(b"\0\xff\r", 0)]

    assert r"\x00" in first
    assert [each.key for each in client.range(benched).kvs] == before
    enter(page, r"bench/\x0")
    expect(page.locator("main")).to_contain_text("A backslash begins an escape")
    client.delete_range(rpc.DeleteRangeRequest(key=b"bench/", range_end=b"bench0"))


def test_notations_keep_all_bytes(page: Page) -> None:
    assert page.evaluate(ROUND_TRIPS) == []


def test_editor_changes_only_the_bytes_that_are_typed(page: Page, client: EtcdClient) -> None:
    key, value = b"odd\\x41  b\n/", b"one\r\n\\two\xff"
    client.put(rpc.PutRequest(key=key, value=value))
    area, notation = page.get_by_label("New value"), page.get_by_label("Notation")
    enter(page, r"odd\\x41 \x20b\x0a\x2f")
    page.get_by_label("Allow changes").check()
    expect(area).to_have_value("one\\x0d\n\\\\two\\xff")

    notation.select_option("Text")
    expect(page.locator("#key")).to_contain_text("bytes that a text field would change")
    expect(notation).to_have_value("Escaped")
    area.press("Control+End")
    area.press_sequentially(r"\x0")
    button(page, "Write").click()
    expect(page.locator("#key")).to_contain_text("A backslash begins an escape")
    area.press("End")
    area.press("1")
    button(page, "Write").click()

    expect(page.locator("#key")).to_contain_text("version 2")
    assert stored(client, key) == [(value + b"\1", 0)]


def test_pages_reach_each_key_of_a_folder_and_of_a_search(page: Page, client: EtcdClient) -> None:
    fill(client, [b"paged/%04d" % number for number in range(2_150)])
    tree = page.locator("#tree")
    names = tree.locator(".plain")
    enter(page, "paged/")

    button(tree, "Next page").click()
    expect(names.first).to_have_text("0100")
    expect(names.first).to_be_in_viewport()
    tree.get_by_label("Skip to a name").fill("2")
    page.keyboard.press("Enter")
    expect(names.first).to_have_text("2000")
    button(tree, "Next").click()
    expect(names).to_have_text([str(number) for number in range(2_100, 2_150)])
    expect(button(tree, "Next")).to_be_disabled()
    button(tree, "Previous").click()
    expect(names.first).to_have_text("2000")

    page.get_by_role("searchbox", name="A key").fill("/2")
    expect(names.first).to_have_text("paged/2000")
    button(tree, "Next").click()
    expect(names.last).to_have_text("paged/2149")
    expect(names).to_have_count(50)
    client.delete_range(rpc.DeleteRangeRequest(key=b"paged/", range_end=b"paged0"))


def test_name_is_looked_up_below_the_prefix(page: Page, client: EtcdClient) -> None:
    fill(client, [b"json", b"top", b"app/json", b"app/sub/", b"app/sub/leaf", b"beside/key"])
    title = page.locator("#key h3")

    for typed, opened in (
        (["app/", "json"], "app/json"),
        (["top"], "app/top"),
        (["app/json"], "app/json"),
        (["beside/key"], "beside/key"),
        (["sub/"], "app/sub/"),
        (["leaf"], "app/sub/leaf"),
        (["", "json"], "json"),
    ):
        for text in typed:
            enter(page, text)
        expect(title).to_have_text(opened)

    enter(page, "app/")
    page.keyboard.type("json\n")
    expect(title).to_have_text("app/json")


def test_draft_is_discarded_only_after_a_question(page: Page, client: EtcdClient) -> None:
    fill(client, [b"draft/a", b"draft/b"])
    area, question = page.get_by_label("New value"), page.get_by_role("dialog")
    enter(page, "draft/")
    button(page, "a").click()
    page.get_by_label("Allow changes").check()
    area.fill("unwritten")

    for leave in (
        button(page, "b").click,
        lambda: enter(page, "b"),
        page.get_by_role("link", name="Drills").click,
        page.go_back,
    ):
        leave()
        expect(question).to_contain_text("Your changes to draft/a are not written.")
        button(question, "Cancel").click()
        expect(page).to_have_url(re.compile("#/keys$"))
    page.once("dialog", lambda asked: asked.dismiss())
    with page.expect_event("dialog") as reloading:
        page.evaluate("setTimeout(() => location.reload())")
    assert reloading.value.type == "beforeunload"

    enter(page, "a")
    enter(page, "elsewhere/")
    client.put(rpc.PutRequest(key=b"draft/a", value=b"theirs"))
    expect(page.locator("#key")).to_contain_text("The key was changed at revision")
    client.delete_range(rpc.DeleteRangeRequest(key=b"draft/a"))
    expect(page.locator("#key")).to_contain_text("The key was deleted")
    button(page, "Load the new value").click()
    button(question, "Cancel").click()
    expect(area).to_have_value("unwritten")

    enter(page, "draft/b")
    button(question, "Discard").click()
    expect(area).to_have_value("draft/b")
    area.fill("written")
    button(page, "Write").click()
    expect(page.get_by_label("Value", exact=True)).to_have_text("written")
    page.get_by_role("link", name="Drills").click()
    expect(page.locator("#run")).to_be_visible()


def test_reload_shows_a_view_after_any_fragment(page: Page) -> None:
    page.get_by_role("link", name="Keys").click()
    expect(page.locator("#tree")).to_be_visible()
    page.get_by_role("link", name="Skip to content").press("Enter")
    expect(page.locator("#view")).to_be_focused()
    expect(page).to_have_url(re.compile("#/keys$"))
    page.reload()
    expect(page.locator("#tree")).to_be_visible()

    for fragment in ("#view", "#/nowhere", "#token="):
        page.evaluate("(fragment) => history.replaceState(null, '', fragment)", fragment)
        page.reload()
        expect(page.locator("table.nodes")).to_be_visible()


def test_deletion_asks_and_is_undone(page: Page, cluster: LiveCluster, client: EtcdClient) -> None:
    key, lease = b"gone \xff", client.lease_grant(600)
    client.put(rpc.PutRequest(key=key, value=b"\0kept", lease=lease))
    enter(page, "gone")
    page.get_by_label("Allow changes").check()
    button(page.locator("#tree"), r"gone \xff").click()
    expect(page.get_by_label("New value")).to_have_value(r"\x00kept")
    button(page, "Delete").click()
    button(page, "Cancel").click()
    assert stored(client, key)

    delete(page)
    expect(page.locator("#key")).to_contain_text("This key does not exist.")
    button(page, "Undo").click()
    expect(page.get_by_label("Deletions")).to_contain_text("Restored gone")
    assert stored(client, key) == [(b"\0kept", lease)]

    delete(page)
    commands = page.get_by_label("Deletions").locator("code")
    expect(commands).to_have_count(2)
    script = cluster.home.start_shell(f"{commands.first.inner_text()} --yes")
    output = script.communicate(timeout=DEADLINE_S)
    assert script.returncode == 0, output
    assert stored(client, key) == [(b"\0kept", lease)]


def test_deletion_spares_a_value_that_changed_during_the_question(
    page: Page, client: EtcdClient
) -> None:
    client.put(rpc.PutRequest(key=b"spared", value=b"old"))
    enter(page, "spared")
    page.get_by_label("Allow changes").check()
    button(page, "Delete").click()
    client.put(rpc.PutRequest(key=b"spared", value=b"newer"))

    button(page.get_by_role("dialog"), "Delete").click()

    expect(page.locator("#notices")).to_contain_text("Nothing was deleted.")
    assert stored(client, b"spared") == [(b"newer", 0)]
    expect(page.get_by_label("New value")).to_have_value("newer")
    expect(button(page, "Overwrite it")).to_be_hidden()


@pytest.mark.long
def test_one_of_many_keys_is_in_view_and_found_by_a_part(page: Page, client: EtcdClient) -> None:
    names = [b"many/key-%05d" % number for number in range(MANY)]
    fill(client, names)
    value, tree = page.get_by_label("Value", exact=True), page.locator("#tree")
    enter(page, "many/")
    expect(tree).to_contain_text(re.compile(r"20.000 keys"))

    for width, number in ((1280, 49), (390, 99)):
        page.set_viewport_size({"width": width, "height": 600})
        button(tree, f"key-{number:05}").click()
        expect(value).to_have_text(f"many/key-{number:05}")
        expect(value).to_be_in_viewport()

    page.get_by_role("searchbox", name="A key").fill("1999")
    expect(tree.locator(".plain")).to_have_text([n.decode() for n in names if b"1999" in n])
    expect(tree).to_contain_text(re.compile(r"12 matches in 20.000 keys"))
    client.delete_range(rpc.DeleteRangeRequest(key=b"many/", range_end=b"many0"))
    expect(tree).to_contain_text("0 matches")


@pytest.mark.long
def test_limit_of_the_leases_is_shown(page: Page, client: EtcdClient) -> None:
    leases = [client.lease_grant(600) for _ in range(21)]
    page.get_by_role("link", name="Keys").click()

    expect(page.locator("#leases")).to_contain_text(re.compile(r"The first 20 of 2\d leases"))
    button(page, "More leases").click()
    expect(page.locator("#leases")).to_contain_text(f"{max(leases):016x}")
    for lease in leases:
        client.lease_revoke(lease)


@pytest.mark.long
def test_keys_without_a_quorum_show_the_reason(guest: Visit, cluster: LiveCluster) -> None:
    page, tree = guest.page, guest.page.locator("#tree")
    put(cluster, b"!seen", b"")
    page.get_by_role("link", name="Keys").click()
    expect(tree).to_contain_text("!seen")

    cluster.client.kill(cluster.followers)
    expect(tree).to_contain_text(re.compile(r"etcdserver: .*The data below is from \d\d:"))
    page.reload()
    expect(tree).to_contain_text("etcdserver: no leader")
    expect(page.locator("#leases")).to_contain_text("etcdserver: no leader")
    expect(page.locator("main")).not_to_contain_text(re.compile("no keys|No leases"))

    cluster.heal()
    expect(tree).to_contain_text("!seen")
    expect(tree).not_to_contain_text("etcdserver")
    guest.forgive_failed_requests()


@pytest.mark.long
def test_value_that_is_too_large_shows_the_reason(guest: Visit) -> None:
    page = guest.page
    enter(page, "huge")
    page.get_by_label("Allow changes").check()
    area = page.get_by_label("New value")
    expect(area).to_be_visible()

    for size, reason in ((2_000_000, "etcdserver: request is too large"), (2_500_000, "the limit")):
        area.evaluate(FILL, size)
        button(page, "Write").click()
        expect(page.locator("#key")).to_contain_text(reason)
    guest.forgive_failed_requests()


def test_connected_etcd_with_tls_and_a_user_offers_only_what_is_permitted(
    browser: Browser, clusters: None, tmp_path: Path
) -> None:
    pki = ServerCertificates(tmp_path / "tls")
    flags = "--unsafe-no-fsync", "--bcrypt-cost=4", "--election-timeout=500"
    with (
        EtcdCluster(tmp_path, 1, flags, certificates=pki) as etcd,
        EtcdClient(etcd.endpoints, tls=etcd.tls, timeout_s=DEADLINE_S) as client,
        at_home(tmp_path) as home,
        visit(browser) as guest,
    ):
        client.put(rpc.PutRequest(key=b"theirs", value=b"one"))
        client.change_auth("UserAdd", rpc.AuthUserAddRequest(name=ROOT[0], password=ROOT[1]))
        client.change_auth("UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        client.change_auth("AuthEnable", rpc.AuthEnableRequest())
        client.log_in(*ROOT)
        home.environment["CONCLAVE_PASSWORD"] = ROOT[1]
        access = "--endpoints", etcd.endpoints[0], "--cacert", str(pki.ca), "--user", ROOT[0]
        home.done("connect", "prod", *access)
        await_health(home, "healthy")
        page = guest.page
        page.goto(home.client("prod").call("dashboard")["url"])

        expect(page.locator("main")).to_contain_text("m0 is the leader in term")
        expect(page.locator("main").get_by_role("button")).to_have_text(["m0"])
        page.get_by_role("link", name="Drills").click()
        expect(page.locator("#run")).to_contain_text("conclave drill run DRILL --target FILE")
        expect(button(page, "Run")).to_have_count(0)
        enter(page, "theirs")
        expect(page.get_by_label("Value", exact=True)).to_have_text("one")
        expect(page.locator("main")).to_contain_text("conclave connect prod --allow-maintenance")
        expect(page.get_by_label("Allow changes")).to_be_hidden()
        expect(page.get_by_role("button", name=re.compile("Write|Delete|New"))).to_have_count(0)

        home.done("connect", "prod", "--allow-maintenance")

        page.get_by_label("Allow changes").check()
        page.get_by_label("New value").fill("two")
        button(page, "Write").click()
        expect(page.get_by_label("Value", exact=True)).to_have_text("two")
        delete(page)
        button(page, "Undo").click()
        expect(page.get_by_label("Deletions")).to_contain_text("Restored theirs")
        assert stored(client, b"theirs") == [(b"two", 0)]
        page.get_by_role("link", name="Cluster").click()
        expect(page.locator("main").get_by_role("button")).to_have_text(["m0", "Make leader"])
        guest.forgive_failed_requests()


def test_keys_are_found_and_shown_whatever_they_are(page: Page, cluster: LiveCluster) -> None:
    put(cluster, b"/registry/pods/a", b'{"kind":"Pod"}')
    put(cluster, b"/registry/pods/b", b"second")
    put(cluster, b"bytes\xff\x00", b"\x00\x01\xfe")
    put(cluster, b"large", b"x" * LARGE)
    put(cluster, b"<i>markup", b"<script>alert(1)</script>")

    page.get_by_role("link", name="Keys").click()
    page.locator("summary", has_text="/").first.click()
    page.locator("summary", has_text="registry/").click()
    page.locator("summary", has_text="pods/").click()
    page.get_by_role("button", name="a", exact=True).click()
    expect(page.get_by_label("Value", exact=True)).to_contain_text('"kind": "Pod"')

    page.get_by_role("button", name=r"bytes\xff\x00").click()
    expect(page.get_by_label("Value", exact=True)).to_contain_text("00 01 fe")
    page.get_by_role("button", name="<i>markup").click()
    expect(page.get_by_label("Value", exact=True)).to_have_text("<script>alert(1)</script>")
    page.get_by_role("button", name="large").click()
    expect(page.locator("#key")).to_contain_text(re.compile(r"The first 100.000 of 1.400.000 char"))
    page.get_by_role("button", name="Show all").click()
    expect(page.get_by_label("Value", exact=True)).to_have_text("x" * LARGE)


def test_value_is_shown_as_it_is_stored(page: Page, cluster: LiveCluster) -> None:
    value = '{"uid":12345678901234567890,"rate":1.0,"note":"' + "ж" * 100 + '"}'
    put(cluster, b" id\n", value.encode())

    page.get_by_role("link", name="Keys").click()
    page.get_by_role("button", name=r"\x20id\x0a", exact=True).click()

    expect(page.get_by_label("Value", exact=True)).to_contain_text('"uid": 12345678901234567890')
    expect(page.get_by_label("Value", exact=True)).to_contain_text('"rate": 1.0')
    expect(page.locator("ol.revisions")).to_contain_text("жжж…")


def test_prefix_is_watched_and_a_key_changed(page: Page, cluster: LiveCluster) -> None:
    put(cluster, b"watched", b"one")
    page.get_by_role("link", name="Keys").click()
    page.get_by_role("button", name="Watch").first.click()
    page.get_by_role("button", name="watched").click()
    expect(page.get_by_label("Value", exact=True)).to_have_text("one")

    expect(page.get_by_role("button", name="Write")).to_be_hidden()
    page.get_by_label("Allow changes").check()
    page.get_by_label("New value").fill("two")
    page.get_by_role("button", name="Write").click()

    expect(page.locator("#changes")).to_contain_text("watched two")
    page.get_by_role("button", name="Older revisions").click()
    expect(page.locator("ol.revisions li")).to_have_count(2)
    with EtcdClient(cluster.endpoints) as client:
        (found,) = client.range(rpc.RangeRequest(key=b"watched")).kvs
    assert found.value == b"two"


@pytest.mark.long
def test_watch_of_a_prefix_leaves_a_leader_that_is_paused(page: Page, cluster: LiveCluster) -> None:
    leader = cluster.leader
    put(cluster, b"moving", b"zero")
    page.get_by_role("link", name="Keys").click()
    with page.expect_response("**/v3/watch"):
        page.get_by_role("button", name="Watch").first.click()
    put(cluster, b"moving", b"one")
    expect(page.locator("#changes")).to_contain_text("moving one")

    cluster.client.pause([leader])
    with EtcdClient([cluster.endpoint(cluster.new_leader(leader))], timeout_s=30) as client:
        client.put(rpc.PutRequest(key=b"moving", value=b"two"))

    expect(page.locator("#changes")).to_contain_text("moving two")
    expect(page.locator("#changes li")).to_have_count(2)


@pytest.mark.long
def test_watch_of_a_prefix_marks_a_restore_and_a_compaction_and_goes_on(
    browser: Browser, fresh: Callable[..., LiveCluster]
) -> None:
    cluster = fresh(1)
    cluster.client.save("empty")
    with visit(browser) as guest:
        page = guest.open(cluster)
        changes = page.locator("#changes")
        put(cluster, b"a/k", b"zero")
        page.get_by_role("link", name="Keys").click()
        with page.expect_response("**/v3/watch"):
            page.get_by_role("button", name="Watch").nth(1).click()
        put(cluster, b"a/k", b"undone")
        expect(changes).to_contain_text("a/k undone")

        cluster.client.restore("empty", keep_revisions=True)
        for _ in range(3):
            put(cluster, b"other", b"")
        expect(changes).to_contain_text("restored or replaced")
        put(cluster, b"a/k", b"restored")
        expect(changes).to_contain_text("a/k restored")

        for _ in range(3):
            put(cluster, b"other", b"")
        cluster.client.compact()
        cluster.client.restart(["all"])
        put(cluster, b"a/k", b"later")
        expect(changes).to_contain_text("a/k later")
        expect(changes).to_contain_text("is compacted")
        guest.forgive_failed_requests()
