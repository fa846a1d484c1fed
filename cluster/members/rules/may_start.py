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
from conclave.cluster.model.hints import Hint, again, command, separated, then


def may_start(member: Member, *, with_new_store: bool = False) -> ClusterError | None:
    """The refusal to start an inspected member; None = it may start.

    Args:
        with_new_store: an operation gives it another store first.
    """
    found = member.inspection
    assert found is not None
    # Nothing is known about a machine that does not respond.
    if found.error:
        return found.error
    if refusal := _against_mount(member.name, found.store, with_new_store=with_new_store):
        return refusal
    if refusal := _against_force(member.name, found):
        return refusal
    # The start would fail with any store.
    if found.defect:
        return found.defect
    # The present store is set aside, so its contents do not matter.
    if with_new_store:
        return _against_new_store(member.name, found)
    # The process refuses a wrong store itself, with a better reason.
    if found.checks_own_store:
        return None
    # A store that cannot be read is trusted only if the member has just run with it.
    if found.store is None:
        return None if found.is_running or member.is_intended else found.store_error
    if refusal := _against_store(member, found.store):
        return refusal
    return found.present_store_defect


def loss_of(member: Member) -> str | None:
    """The evidence that a member's store is lost; None = there is none."""
    store = member.inspection.store if member.inspection else None
    if store is None:
        return None
    # An empty directory alone is no evidence, because a disk may not be mounted there.
    if store.missing_mount or _doubt(store):
        return None
    if gap := _gap(member, store):
        return gap
    # Other IDs may come from a wrong directory. They prove a loss only if an operation has made a
    # new store for this member, and has not put it in place.
    was_left_out = store.expected_ids is not None and store.new_member_id == store.expected_ids[1]
    if was_left_out and (stranger := _stranger(store)):
        return stranger
    return store.damage


def _against_mount(name: str, store: Store | None, *, with_new_store: bool) -> ClusterError | None:
    if store is None or store.missing_mount is None:
        return None
    # A person has removed the mount point, and so has given that disk up.
    if with_new_store and store.is_mount_given_up:
        return None
    if_gone = "if that disk is gone, mount a new one there or remove the bare directory"
    return Conflict(
        f"the disk of {name} is not mounted at {store.missing_mount}",
        hint=separated(
            "; ", then("mount it", command("start", name)), then(if_gone, command("replace", name))
        ),
    )


def _against_force(name: str, found: Inspection) -> ClusterError | None:
    if found.forced_by is None:
        return None
    hint = then(f"remove force-new-cluster from {name} ({found.forced_by})", again())
    if not found.is_force_certain:
        hint = Hint(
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
    # The old log would stay in use beside the new database.
    if store.log_directory:
        return Conflict(
            f"cannot give {name} a new store: it has --wal-dir, which is not supported",
            hint="stop it, move its log to member/wal in its data directory, and remove the flag",
        )
    # The same may happen if the log is in a directory that is not known.
    if store.has_database and not (store.has_log or store.is_log_place_known):
        return Conflict(
            f"cannot give {name} a new store: {_doubt(store)}",
            hint=f"give the target file a 'settings' command that prints its flags; if its log is "
            f"lost, rename {quote(f'{store.directory}/member')}",
        )
    return found.new_store_defect


def _against_store(member: Member, store: Store) -> ClusterError | None:
    replace = command("replace", member.name)
    if doubt := _doubt(store):
        return Conflict(
            f"the data of {member.name} was not found: {doubt}",
            hint=Hint("look for it on its machine; if it is lost: ", replace),
        )
    if gap := _gap(member, store):
        return Conflict(f"the data of {member.name} is gone: {gap}", hint=replace)
    if stranger := _stranger(store):
        return Conflict(stranger, hint=replace)
    if store.is_left_behind:
        return Conflict(
            f"{member.name} was down when the other members went back, so it may have writes that "
            "they lack, and their data would diverge",
            hint=Hint(
                "to keep their data: ",
                replace,
                "; to keep its data: stop the others, rename the directory 'member' in their data "
                "directories, then ",
                command("recover"),
            ),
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
