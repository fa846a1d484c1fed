"""The steps of routine care: a rolling change, an undo, scheduled backups and a defragmentation."""

import json
import time
from datetime import UTC, datetime

from tests.sequences.operations.cluster import Cluster
from tests.sequences.operations.model import BACKUP_KEYS
from tests.sequences.operations.shell import Violation
from tests.sequences.operations.steps.commands import Interruption, Operation, prepare
from tests.sequences.operations.steps.disks import run_with_free_space
from tests.support.polling import pauses

LIMIT, USUAL_LIMIT = "max-txn-ops", 128
"""A client can see which value each node has."""
TXN = "{ echo; yes 'get k1' | head -%d; echo; echo; } | %s txn"
KEEP = 2
WASTE = "head -c 1M /dev/urandom | {0} put waste && {0} put waste small"
"""Not a deletion: after its compaction, etcdutl reads an older revision in a real etcd's file."""


def roll_setting(cluster: Cluster, trouble: Interruption | Operation | int | None) -> None:
    """Raise a limit: interrupted, beside an operation, or with so many KiB free."""
    others = prepare(cluster, trouble) if isinstance(trouble, Operation) else []
    limit = int(cluster.seen.settings.get(LIMIT, USUAL_LIMIT)) + 10
    command = f"conclave up -q --rolling --{LIMIT} {limit}"
    if isinstance(trouble, Interruption):
        cluster.has_fault = trouble.how in ("kill-supervisor", "kill-both")
        results = [cluster.run(trouble.prefix("roll") + command)]
    elif isinstance(trouble, int):
        cluster.has_fault = True
        results = [run_with_free_space(cluster, command, trouble)]
        if "has failed with the new ones" in results[0].output:
            raise Violation("up --rolling has restarted a node on a full disk")
    elif others:
        others = [cluster.named(line) for line in others]
        results = cluster.shell.overlap(cluster.named(command), *others)
    else:
        cluster.require(command)
        results = []
    cluster.conclude(*zip([command, *others], results, strict=False))
    has_changed = cluster.user.restore_health()["settings"].get(LIMIT) == limit
    if not has_changed and not (results and results[0].code):
        raise Violation(f"up --rolling has succeeded, but {LIMIT} is not {limit}")
    cluster.new_settings = {LIMIT: limit} if has_changed else {}
    cluster.check()
    for node, etcdctl in cluster.seen.clients.items():
        is_refused = "too many operations" in cluster.shell.query(TXN % (limit, etcdctl)).output
        if is_refused == has_changed:
            raise Violation(f"{node} has another {LIMIT} than the status shows")


def roll_wrong_setting(cluster: Cluster, setting: tuple[str, object]) -> None:
    """The next check finds the old settings, and no node that has failed."""
    cluster.run("conclave up -q --rolling --{} {}".format(*setting))


def undo_deletion(
    cluster: Cluster, source: str, interruption: Interruption | None, takes_back: bool
) -> None:
    """Delete all keys, write another, and restore the deleted ones. `source` is an option."""
    if not cluster.keys:  # a source without keys is refused
        cluster.write()
    command = "conclave kv restore k --prefix" + " --user root" * cluster.setup.has_auth
    restored = BACKUP_KEYS if source == "from" else cluster.keys
    if source == "at":
        command += f" --at {time_of_revision(cluster, command)}"
    else:
        command += " --from backup.db" if source == "from" else f" --rev {cluster.seen.revision}"
    cluster.shell.require(f"{cluster.seen.etcdctl} del k --prefix")
    cluster.keys = frozenset()
    cluster.write()
    if interruption:
        cluster.has_fault = interruption.how in ("kill-supervisor", "kill-both")
        cluster.run(f"{interruption.prefix('undo')}{command} --yes")
        cluster.user.restore_health()
    done = document_of(cluster, f"{command} --yes")
    if not interruption and done["created"] != len(restored):
        raise Violation(f"kv restore counts {done['created']} keys, not {len(restored)}")
    if takes_back and not interruption:
        cluster.require(f"{done['undo']} --yes")
    else:
        cluster.keys |= restored


def time_of_revision(cluster: Cluster, restore: str) -> str:
    """A time at which the supervisor has recorded the present revision."""
    for pause_s in pauses(cluster.shell.timeout_s):
        now = datetime.now(UTC).isoformat()
        found = cluster.shell.query(f"{restore} --at {now} --dry-run --json -c default")
        if not found.code and json.loads(found.output)["source_revision"] == cluster.seen.revision:
            return now
        time.sleep(pause_s)
    raise Violation(f"kv restore --at does not find the present revision\n{found.output}")


def restore_scheduled_backup(cluster: Cluster, is_stopped: bool, only_keys: bool) -> None:
    """Let the schedule delete a backup, end it, write a key, and restore the newest backup."""
    directory = f"backups-{len(cluster.shell.script)}"
    schedule = f"--backup-every 1s --backup-keep {KEEP} --backup-to {directory}"
    cluster.require(f"conclave up -q --rolling {schedule}")
    revisions = []
    for _ in range(KEEP + 1):
        cluster.write()
        revisions.append(cluster.seen.revision)
        await_backups(cluster, revisions[-KEEP:])
    saved = cluster.keys
    cluster.require("conclave up -q --rolling --backup-every 0")
    cluster.perform("conclave down")  # ends a backup that has begun
    cluster.perform("conclave up -q")
    cluster.check()
    cluster.write()
    if only_keys:
        login = " --user root" * cluster.setup.has_auth
        cluster.perform(
            f"conclave kv restore k --prefix --from latest --delete-extras --yes{login}"
        )
    else:
        if is_stopped:
            cluster.perform("conclave down")
        cluster.perform(cluster.named("conclave snapshot restore latest --yes"))
    cluster.keys = saved


def await_backups(cluster: Cluster, revisions: list[int]) -> None:
    """Wait until the newest backups have these revisions, and no more than KEEP are left."""
    for pause_s in pauses(cluster.shell.timeout_s):
        listed = cluster.shell.query(f"conclave snapshot ls --json -c default{cluster.setup.login}")
        rows = [] if listed.code else json.loads(listed.output)["snapshots"]
        if len(rows) <= KEEP and [row["revision"] for row in rows[-len(revisions) :]] == revisions:
            return
        time.sleep(pause_s)
    raise Violation(f"the scheduled backups do not have the revisions {revisions}\n{listed.output}")


def defrag_if_free(cluster: Cluster, percent: int) -> None:
    cluster.shell.require(WASTE.format(cluster.seen.etcdctl))
    cluster.perform(f"conclave compact{cluster.setup.login}")
    voters = sorted(cluster.seen.state.voters)
    command = f"conclave defrag {' '.join(voters)} --if-free {percent}%{cluster.setup.login}"
    result = document_of(cluster, command)
    done, skipped = result["done"], [*result.get("skipped", ())]
    if sorted(done + skipped) != voters or {0: skipped, 100: done}.get(percent):
        raise Violation(f"--if-free {percent}% has defragmented {done}, and skipped {skipped}")


def document_of(cluster: Cluster, command: str) -> dict:
    """The result of a command that must succeed."""
    result = cluster.run(f"{command} --json")
    if result.code:
        raise Violation(f"a command fails without a fault: {command}")
    return json.loads(result.output)
