"""The ways to ask for a state: commands, the management socket and Python."""

import json
import os
import re
import shlex
from base64 import b64decode
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import conclave
from tests.sequences.operations.connected.snapshot import buckets_of
from tests.sequences.operations.recorded.cluster import keys_in
from tests.sequences.operations.shell import WORK, Shell
from tests.sequences.operations.times.cluster import TimedCluster
from tests.sequences.operations.times.truth import State

FILE = WORK / "tmp/state.db"
REFUSAL = "cannot give exactly"
PLANNED = ("created", "changed", "unchanged", "expired")
"""The counts of a plan whose sum is the number of keys in its source."""


class Request(NamedTuple):
    source: str | None
    at: str | None
    identity: str | None
    history: str | None = None
    revision: int | None = None


class Offer(NamedTuple):
    """A candidate of a refusal."""

    revision: int
    text: str
    follow: Callable[[], "Reply"]


class Reply(NamedTuple):
    """With neither `state` nor `offers`, the request has failed without a proper refusal."""

    text: str
    """What was asked."""
    state: State | None = None
    offers: list[Offer] | None = None
    message: str | None = None


def ttl_of(lease: bytes | None) -> int | None:
    """From the message leasepb.Lease, which begins with the numbers ID and TTL."""
    if lease is None:
        return None
    ttl = re.findall(rb".[\x80-\xff]*[\x00-\x7f]", lease, re.DOTALL)[1][1:]
    return sum((byte & 0x7F) << 7 * place for place, byte in enumerate(ttl))


def saved_state(revision: int | None) -> State:
    buckets = buckets_of(FILE.read_bytes())
    FILE.unlink()
    keys = keys_in(buckets).items()
    leases = {name: each.lease.to_bytes(8, "big") for name, each in keys if each.lease}
    ttls = {name: ttl_of(buckets[b"lease"].get(lease)) for name, lease in leases.items()}
    return State(revision, {name: each.value for name, each in keys}, ttls=ttls)


def state_in(method: str, result: dict) -> State:
    """From the result of a method, or of its command with --json."""
    if method == "snapshot.save":
        return saved_state(result["revision"])
    if method == "snapshot.status":
        return State(result["revision"], count=result["keys"])
    if method == "kv.restore":
        return State(result["source_revision"], count=sum(result[each] for each in PLANNED))

    def part(pair: dict, name: str) -> bytes:
        return pair[name].encode() if name in pair else b64decode(pair[f"{name}_base64"])

    values = {part(each, "key"): part(each, "value") for each in result["kvs"]}
    return State(result.get("header", result)["revision"], values)


def refusal(text: str, error: dict, again: Callable[[Request], Reply], request: Request) -> Reply:
    """From an error of the socket or of Python, whose candidates are parameters."""
    if error["code"] != "not-exact":
        return Reply(text, message=f"{error['code']}: {error['message']}")
    offers = []
    for each in error["data"]["candidates"]:
        source = each.get("source") or request.source
        other = Request(source, None, request.identity, each["history"], each["revision"])
        offers.append(Offer(each["revision"], f"{text.split()[:2]} {other}", partial(again, other)))
    return Reply(text, offers=offers, message=f"{error['message']}: {error['data']}")


def by_socket(cluster: TimedCluster, method: str, request: Request) -> Reply:
    params = request._asdict()
    source = params.pop("source")
    params |= {
        "kv.get": {"snapshot": source, "key": "", "prefix": True},
        "kv.restore": {
            "snapshot": source,
            "key": "",
            "prefix": True,
            "dry_run": True,
            "delete_extras": True,
        },
        "snapshot.save": {"source": source, "path": str(FILE)},
        "snapshot.status": {"path": source},
    }[method]
    text = f"socket {method} {json.dumps({n: v for n, v in params.items() if v is not None})}"
    response = cluster.call(method, **params)
    if "error" in response:
        return refusal(text, response["error"], partial(by_socket, cluster, method), request)
    return Reply(text, state_in(method, response["result"]))


def by_python(method: str, request: Request) -> Reply:
    """The checkout's API, which may read the backups in this process."""
    given = {name: value for name, value in request._asdict().items() if value is not None}
    text = f"Python {method} {given}"
    try:
        cluster = conclave.Cluster(os.environ["CONCLAVE_CLUSTER"])
        if method == "snapshot.save":
            return Reply(text, state_in(method, cluster.save_snapshot(FILE, **given)))
        snapshot = given.pop("source", None)
        return Reply(
            text, State(None, cluster.past_keys("", prefix=True, snapshot=snapshot, **given))
        )
    except conclave.ClusterError as error:
        document = {"code": error.code, "message": error.message, "data": error.data}
        return refusal(text, document, partial(by_python, method), request)


def by_command(shell: Shell, method: str, is_json: bool, request: Request) -> Reply:
    words, source_option = {
        "kv.get": (["kv", "get", "", "--prefix"], ["--from"]),
        "kv.restore": (
            ["kv", "restore", "", "--prefix", "--dry-run", "--delete-extras"],
            ["--from"],
        ),
        "snapshot.save": (["snapshot", "save", str(FILE)], ["--from"]),
        "snapshot.status": (["snapshot", "status"], []),
        "up": (["up", "1", "--ports", "26000"], ["--from-snapshot"]),
    }[method]
    if request.source:
        words += [*source_option, request.source]
    for name in ("at", "identity", "history"):
        if value := getattr(request, name):
            words += [f"--{name}", value]
    return run(shell, method, is_json, shlex.join(["conclave", *words]))


def run(shell: Shell, method: str, is_json: bool, line: str) -> Reply:
    """Run a line as it is. The exception is --json, without which a plan has no numbers."""
    if is_json and "--json" not in line:
        line += " --json"
    result = shell.query(f"{{ {line}\n}} > tmp/result")
    if result.code:
        offers = offers_in(result.output, is_json) if result.code == 2 else None
        if offers is not None:
            offers = [
                Offer(*each, partial(run, shell, method, is_json, each[1])) for each in offers
            ]
        return Reply(line, offers=offers, message=f"exit code {result.code}: {result.output}")
    output = (WORK / "tmp/result").read_bytes()
    if method == "up":
        shell.require(f"conclave snapshot save {FILE} -q && conclave down --wipe --yes -q")
    elif is_json:
        return Reply(line, state_in(method, json.loads(output)))
    elif method == "kv.get":
        lines = output.splitlines()
        return Reply(line, State(None, dict(zip(lines[::2], lines[1::2], strict=True))))
    return Reply(line, saved_state(None))


def offers_in(errors: str, is_json: bool) -> list[tuple[int, str]] | None:
    """The revisions and commands of a refusal; None = it is another error."""
    if not is_json:
        found = re.findall(r"^\s*(?:try: )?(conclave .*--rev (\d+).*)", errors, re.MULTILINE)
        return [(int(n), line) for line, n in found] if found or REFUSAL in errors else None
    try:
        error = json.loads(errors[errors.rindex('{"schema"') :])
        candidates = error["data"]["candidates"]
        is_proper = error["socket_code"] == "not-exact" and all(
            "history" in each for each in candidates
        )
        return [(each["revision"], each["command"]) for each in candidates] if is_proper else None
    except (ValueError, KeyError):
        return None
