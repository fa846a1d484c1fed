"""Events that others cause with etcd's own tools.

Each is a context manager. It begins with a healthy cluster, and repairs it at the end.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from tests.sequences.operations.connected.etcd import (
    RIGHT,
    SECRET,
    TOKEN_TTL_S,
    USER,
    VALID_DAYS,
    WRONG,
    Etcd,
    listed,
)
from tests.sequences.operations.connected.history import Content

CUT_OFF = "--listen-peer-urls $(peer_url 99)"
"""A member that its peers could reach would tell them that they were removed."""


@contextmanager
def write_and_compact(etcd: Etcd, rounds: int, defragments: bool) -> Iterator[None]:
    for _ in range(rounds):
        etcd.write_any()
        etcd.write("k0", None)
        etcd.write_any()
        etcd.ctl(f"compact {etcd.history.now.revision}", done="has been compacted")
    if defragments:
        etcd.ctl("defrag")
    yield


@contextmanager
def stay_idle(etcd: Etcd) -> Iterator[None]:
    """Each token expires, unless it is a simple one that is in use."""
    etcd.shell.script.append(f"sleep {TOKEN_TTL_S + 2}")
    time.sleep(TOKEN_TTL_S + 2)
    yield


@contextmanager
def stop_members(etcd: Etcd, place: int, extent: str, signal: str) -> Iterator[None]:
    size = len(etcd.voters)
    number = {"one": 1, "majority": size // 2 + 1, "all": size}[extent]
    members = [etcd.voter(place + n) for n in range(number)]
    etcd.stop(members, signal if number == 1 else "KILL")
    etcd.wait_serving()
    yield
    etcd.start(members)


@contextmanager
def restart_members(etcd: Etcd, signal: str) -> Iterator[None]:
    for member in etcd.voters:
        etcd.stop([member], signal)
        etcd.start([member])
    yield


@contextmanager
def replace_member(etcd: Etcd, place: int, keeps_address: bool) -> Iterator[None]:
    member = etcd.voter(place)
    etcd.remove(member)
    etcd.add(member if keeps_address else next(etcd.numbers))
    yield


@contextmanager
def resize(etcd: Etcd, place: int, as_learner: bool) -> Iterator[None]:
    if len(etcd.members) > 3:
        etcd.remove(etcd.voter(place))
        etcd.wait_serving()
    else:
        etcd.add(next(etcd.numbers), as_learner)
    yield
    for member in [*etcd.learners]:
        # A follower of etcd 3.5 forwards the request without a certificate's user.
        attempts = (f"ctl {each} member promote {etcd.id_of(member)}" for each in etcd.sound)
        etcd.insist(" || ".join(attempts), done="can only promote a learner member\n")
        etcd.learners.remove(member)
        etcd.wait_serving()


@contextmanager
def restore(etcd: Etcd, lost_writes: int, has_new_token: bool, bump: int) -> Iterator[None]:
    """With the first token and the first members, the cluster gets its IDs again."""
    etcd.insist(f"ctl {etcd.sound[0]} snapshot save theirs.db")
    saved, cluster_id = etcd.history.now, etcd.cluster_id()
    for _ in range(lost_writes):
        etcd.write_any()
    options = [
        f"--initial-cluster $(peers {listed(etcd.members)})",
        has_new_token and f"--initial-cluster-token {etcd.new_value()}",
        bump and f"--bump-revision {bump} --mark-compacted",
    ]
    etcd.stop(etcd.members)
    for member in etcd.members:
        etcd.shell.require(f"restore_member {member} theirs.db {' '.join(filter(None, options))}")
    etcd.history.restore(Content(saved.revision + bump, saved.keys))
    etcd.start(etcd.members)
    etcd.is_restored = True
    if etcd.cluster_id() != cluster_id:  # until the user accepts it, this is another cluster
        etcd.suspects.update(etcd.members)
    yield


@contextmanager
def add_user(etcd: Etcd) -> Iterator[None]:
    """Each change of users makes all JWTs stale."""
    etcd.ctl(f"user add {etcd.new_value()}:secret", done="already exists")
    yield


@contextmanager
def lock_out_user(etcd: Etcd, by_password: bool) -> Iterator[None]:
    passwd = f"ctl {etcd.sound[0]} user passwd {USER} --interactive=false <<<"
    if by_password:
        etcd.insist(f"{passwd} another")
    else:
        etcd.ctl(f"user revoke-role {USER} root", done="not granted")
    etcd.accepts_user, etcd.accepts_password = False, not by_password
    yield
    etcd.insist(f"{passwd} secret")
    etcd.ctl(f"user grant-role {USER} root")
    etcd.accepts_user = etcd.accepts_password = True


@contextmanager
def age_certificate(etcd: Etcd, place: int, kind: str, days: int) -> Iterator[None]:
    """Open connections outlive a certificate, so the cluster keeps serving."""
    # The first sound member is the one that etcdctl uses.
    member = (etcd.sound[1:] or etcd.sound)[place % max(1, len(etcd.sound) - 1)]
    name = USER if kind == "client" else f"{kind}{member}"
    etcd.shell.require(f"issue_certificates {days} {name}")
    etcd.certificate_days = days
    if days < 0 and kind != "client":
        etcd.suspects.add(member)
    yield
    etcd.shell.require(f"issue_certificates {VALID_DAYS} {name}")
    etcd.certificate_days = VALID_DAYS


@contextmanager
def force_new_cluster(etcd: Etcd, place: int, writes: int) -> Iterator[None]:
    member = etcd.voter(place)
    etcd.stop([member])
    etcd.mark_different(member)
    etcd.start([member], f"--force-new-cluster {CUT_OFF}")
    etcd.insist(f"ctl {member} get {SECRET}")
    for _ in range(writes):
        etcd.insist(f"ctl {member} put {SECRET} {WRONG}")
    yield
    _rebuild(etcd, member)


@contextmanager
def start_other_cluster(etcd: Etcd, place: int) -> Iterator[None]:
    """A member loses its disk, and its unit starts a new cluster of one at the same address."""
    member = etcd.voter(place)
    etcd.stop([member])
    etcd.mark_different(member)
    etcd.shell.require(f"rm -r m{member}")
    etcd.start([member], f"--initial-cluster $(peers {member}) {CUT_OFF}")
    etcd.insist(f"ctl {member} put {SECRET} {WRONG}")
    yield
    _rebuild(etcd, member)


@contextmanager
def alter_value(etcd: Etcd, place: int, is_stopped: bool) -> Iterator[None]:
    member = etcd.voter(place)
    alter = f"edit_database alter m{member}/member/snap/db {RIGHT} {WRONG}"
    etcd.write_any()  # a member serves its last write from a cache
    etcd.mark_different(member)
    if is_stopped:
        etcd.stop([member], "TERM")
        etcd.shell.require(alter)
        etcd.start([member])
    etcd.insist(f"{alter} && ctl {member} get {SECRET} | grep -q {WRONG}")
    yield
    _rebuild(etcd, member)


@contextmanager
def lose_writes(etcd: Etcd, place: int, writes: int) -> Iterator[None]:
    """A member has applied all entries, but its revision is behind."""
    member = etcd.voter(place)
    database = f"m{member}/member/snap/db"
    etcd.insist(f"ctl {member} snapshot save theirs.db && truncate -s -32 theirs.db")
    for _ in range(writes):
        etcd.write_any()
    etcd.wait_serving()
    etcd.stop([member], "TERM")
    etcd.mark_different(member)
    etcd.shell.require(f"edit_database revert {database} theirs.db")
    etcd.start([member])
    etcd.insist(f"ctl {member} get {SECRET}")
    yield
    _rebuild(etcd, member)


def _rebuild(etcd: Etcd, member: int) -> None:
    """etcd's procedure for a member with wrong data."""
    etcd.remove(member)
    etcd.add(member)
