"""Decides whether a member may start, and whether its store is lost.

etcd itself starts in almost any state, and some of them lose acknowledged writes:

    no log                  it founds a cluster, if `--initial-cluster` names only this member
    --force-new-cluster     it removes all other members, and they exit
    a log, no database      3.5 and 3.6 serve reads from an empty database after a restore
    a disk is not mounted   it does one of these in the bare mount point

Source: etcd server/etcdserver/bootstrap.go.
"""

from __future__ import annotations

from shlex import quote

from conclave.cluster.members.rules.inspection import Inspection, Store
from conclave.cluster.members.rules.member import Member
from conclave.cluster.model.errors import ClusterError, Conflict
from conclave.wording import command_for


def may_start(member: Member, cluster: str, *, with_new_store: bool = False) -> ClusterError | None:
    """The refusal to start an inspected member; None = it may start.

    Args:
        cluster: the name for hints.
        with_new_store: an operation gives it another store first.
    """
    found = member.inspection
    assert found is not None
    if refusal := found.error or _against_mount(member, found.store, cluster, with_new_store):
        return refusal
    if refusal := _against_force(member.name, found) or found.defect:
        return refusal
    if with_new_store:
        return _against_new_store(member.name, found)
    if found.checks_own_store:
        return None
    if found.store is None:
        # A store that cannot be read is trusted only if the member has just run with it.
        return None if found.is_running or member.is_intended else found.store_error
    return _against_store(member, found.store, cluster) or found.present_store_defect


def loss_of(member: Member) -> str | None:
    """The evidence that a member's store is lost; None = there is none.

    An empty directory alone is no evidence, because a disk may not be mounted there.
    """
    store = member.inspection.store if member.inspection else None
    if store is None or store.missing_mount or _doubt(store):
        return None
    is_left_out = store.expected_ids is not None and store.new_member_id == store.expected_ids[1]
    return _gap(member, store) or (_stranger(store) if is_left_out else None) or store.damage


def _against_mount(
    member: Member, store: Store | None, cluster: str, with_new_store: bool
) -> ClusterError | None:
    if store is None or (mount := store.missing_mount) is None:
        return None
    if with_new_store and store.is_mount_given_up:
        return None
    start, replace = (_command(cluster, verb, member) for verb in ("start", "replace"))
    return Conflict(
        f"the disk of {member.name} is not mounted at {mount}",
        hint=f"mount it, then {start}; if that disk is gone, mount a new one there or remove the "
        f"bare directory, then {replace}",
    )


def _against_force(name: str, found: Inspection) -> ClusterError | None:
    if found.forced_by is None:
        return None
    hint = f"remove force-new-cluster from {name} ({found.forced_by}), then run the command again"
    if not found.is_force_certain:
        hint = (
            f"remove force-new-cluster and restart {name} once by hand, or give the target file a "
            "'settings' command that prints its flags"
        )
    return Conflict(
        f"{name} would evict the other members: {found.forced_by} has --force-new-cluster",
        hint=hint,
    )


def _against_new_store(name: str, found: Inspection) -> ClusterError | None:
    if (store := found.store) is None:
        return found.store_error
    if store.log_directory:
        return Conflict(
            f"cannot give {name} a new store: it has --wal-dir, which is not supported",
            hint="stop it, move its log to member/wal in its data directory, and remove the flag",
        )
    if store.has_database and not (store.has_log or store.is_log_place_known):
        return Conflict(
            f"cannot give {name} a new store: {_doubt(store)}",
            hint=f"give the target file a 'settings' command that prints its flags; if its log is "
            f"lost, rename {quote(f'{store.directory}/member')}",
        )
    return found.new_store_defect


def _against_store(member: Member, store: Store, cluster: str) -> ClusterError | None:
    replace = _command(cluster, "replace", member)
    if doubt := _doubt(store):
        return Conflict(
            f"the data of {member.name} was not found: {doubt}",
            hint=f"look for it on its machine; if it is lost: {replace}",
        )
    if gap := _gap(member, store):
        return Conflict(f"the data of {member.name} is gone: {gap}", hint=replace)
    if stranger := _stranger(store):
        return Conflict(stranger, hint=replace)
    if store.is_left_behind:
        return Conflict(
            f"{member.name} was down when the other members went back, so it may have writes that "
            "they lack, and their data would diverge",
            hint=f"to keep their data: {replace}; to keep its data: stop the others, rename the "
            f"directory 'member' in their data directories, then {command_for(cluster, 'recover')}",
        )
    return None


def _doubt(store: Store) -> str | None:
    """Why a log that is missing here may exist elsewhere."""
    if store.has_log:
        return None
    if store.has_database and not store.is_log_place_known:
        return f"{store.directory} has a database but no log, which may be in another directory"
    if not (store.has_database or store.is_place_confirmed):
        return f"{store.directory} has no store, and a disk may not be mounted there"
    return None


def _gap(member: Member, store: Store) -> str | None:
    """What the store lacks. A new learner has only a log, and gets its data from the leader."""
    if not (store.has_log or store.has_database):
        return f"{store.directory} has no store"
    if not store.has_log:
        return f"{store.log_directory or store.directory} has no log"
    if store.expected_ids is not None and store.ids is None:
        return f"the log in {store.log_directory or store.directory} is corrupt"
    if not store.has_database and (member.voter or store.has_snapshot):
        return f"{store.directory} has no member/snap/db"
    return None


def _stranger(store: Store) -> str | None:
    """Whose data the store has, if not the member's."""
    if store.is_apart:
        return f"{store.directory} has the data of a cluster that this member has formed alone"
    if store.ids is None or store.expected_ids in (None, store.ids):
        return None
    assert store.expected_ids is not None
    (cluster_id, member_id), (own_cluster_id, own_id) = store.ids, store.expected_ids
    if cluster_id != own_cluster_id:
        return f"{store.directory} has the data of another cluster, {cluster_id:x}"
    return f"{store.directory} has the data of member {member_id:x}, not {own_id:x}"


def _command(cluster: str, verb: str, member: Member) -> str:
    return command_for(cluster, f"{verb} {quote(member.name)}")
