"""Finds the *warnings* of the health: problems that do not affect clients yet. Pure.

    disk-low               a file system with a node's store is short of space or of inodes
    quota-near             a database is close to its quota
    certificate-expiring   a certificate in use expires soon
    mixed-versions         the members run different versions of etcd
    backup-checksums-only  the last verification had no key for the encrypted backups
    backup-local           the name of the backups' directory looks like a remote place
    backup-unreadable      the last verification could not read some files, such as archived ones
    backup-not-deleted     retention cannot delete a file that has expired

`cluster.repair` has two more, about automatic repairs.
A fact that was not seen causes no warning. A warning changes the state only in `strictly`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from shlex import quote
from typing import Final, NamedTuple

from conclave.cluster.diagnosis.finding import percent
from conclave.cluster.diagnosis.space import HALF_FULL, NEARLY_FULL
from conclave.cluster.model.backup import Undeleted, Verification
from conclave.cluster.model.document import (
    HealthDocument,
    HealthReason,
    HealthWarning,
    WarningCode,
)
from conclave.cluster.model.expiry import Expiry
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.location import STORES, is_object_url, remote_part
from conclave.cluster.repair.plan.situation import Space
from conclave.wording import counted, format_size, listed

LOW_FRACTION: Final = 0.1
LOW_BYTES_MAX: Final = 10 << 30
LOW_INODES_MAX: Final = 10_000
"""A disk is low in its last tenth, unless that tenth is still this large."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Disk:
    """One file system."""

    path: str
    """A directory on it."""
    nodes: tuple[str, ...] = ()
    total_bytes: int
    """The used and the free space, without the blocks that only root may use; 0 = no limit."""
    free_bytes: int
    needed_bytes: int = 0
    """The space without which maintenance is refused."""
    total_inodes: int = 0
    """0 = no limit."""
    free_inodes: int = 0

    @property
    def lacks_space(self) -> bool:
        low_bytes = max(self.needed_bytes, min(LOW_FRACTION * self.total_bytes, LOW_BYTES_MAX))
        return self.total_bytes > 0 and self.free_bytes < low_bytes

    @property
    def lacks_inodes(self) -> bool:
        return self.free_inodes < min(LOW_FRACTION * self.total_inodes, LOW_INODES_MAX)


class Database(NamedTuple):
    """The sizes that a member reports. 0 = unknown, or no quota."""

    member: str
    total_bytes: int
    in_use_bytes: int
    quota_bytes: int


class Certificate(NamedTuple):
    expiry: Expiry
    hint: Hint | str
    """How to renew it. Its commands already name the cluster."""
    endpoint: str = ""
    """The server that presents it, if it is not in a file."""
    member: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Outlook:
    """The facts about one cluster that may lead to an outage."""

    now_s: float
    """Seconds since 1970."""
    disks: Sequence[Disk] = ()
    databases: Sequence[Database] = ()
    certificates: Sequence[Certificate] = ()
    versions: Mapping[str, str] = field(default_factory=dict)
    """Of the members that serve, where known."""
    runs_members: bool = True
    allows_maintenance: bool = True
    endpoints: Sequence[str] = ()
    has_name: bool = True
    """These four are as in `Situation`."""


def warnings_of(outlook: Outlook) -> list[HealthWarning]:
    return [
        *(warning for disk in outlook.disks for warning in _of_disk(disk)),
        *_of_quota(outlook),
        *_of_certificates(outlook),
        *_of_versions(outlook.versions),
    ]


def of_backups(
    cluster: str, result: Verification | None, undeleted: Undeleted | None
) -> Iterator[HealthWarning]:
    """The warnings about the last verification of the scheduled backups, and about retention."""
    if result and result["encrypted"]:
        files = counted(result["encrypted"], "encrypted file")
        text = (
            f"only the checksums of {files} of the backups were verified, because there was no key"
        )
        hint = str(command("snapshot.verify", identity="FILE").on(cluster))
        yield _warning("backup-checksums-only", None, text, hint)
    if result and (unreadable := result["unreadable"]):
        files, first = counted(len(unreadable), "file"), unreadable[0]
        text = f"{files} of the backups could not be verified, such as {first['path']}"
        text += f": {first['reason']}"
        yield _warning("backup-unreadable", None, text, str(command("snapshot.ls").on(cluster)))
    if undeleted:
        files = counted(undeleted["files"], "expired file")
        text = f"cannot delete {files} of the backups, such as {undeleted['path']}"
        text += f": {undeleted['reason']}"
        hint = f"{undeleted['hint']}; the next backup tries again"
        yield _warning("backup-not-deleted", None, text, hint)


def of_destination(cluster: str, location: str) -> list[HealthWarning]:
    """The warning about `--backup-to`. Stored settings may have `host:/srv` as a local path."""
    if is_object_url(location) or not (name := remote_part(location)):
        return []
    text = f"the backups are in the local directory {location}, although {name!r} looks remote"
    move = command("up", rolling=True, backup_to=STORES["s3"].form).on(cluster)
    return [_warning("backup-local", None, text, f"{move}  # or a path without such a name")]


def strictly(health: HealthDocument) -> HealthDocument:
    """A copy in which each warning is also a reason, and degrades a healthy cluster."""
    reasons: list[HealthReason] = []
    for each in health["warnings"]:
        # The key belongs on another machine, and old backups may be archived on purpose.
        if each["code"] in ("backup-checksums-only", "backup-unreadable"):
            continue
        reasons.append({"member": each["member"], "code": "warning", "text": each["text"]})
        if "hint" in each:
            reasons[-1]["hint"] = each["hint"]
    state = "degraded" if reasons and health["state"] == "healthy" else health["state"]
    return {**health, "state": state, "reasons": [*health["reasons"], *reasons]}


def _of_disk(disk: Disk) -> Iterator[HealthWarning]:
    subject, path = f"the disk of {listed(disk.nodes)}", quote(disk.path)
    member = disk.nodes[0] if len(disk.nodes) == 1 else None
    if disk.lacks_space:
        full = percent(1 - disk.free_bytes / disk.total_bytes)
        text = f"{subject} is {full} full: {format_size(disk.free_bytes)} are left"
        if disk.free_bytes < disk.needed_bytes:
            text += f", and maintenance may need {format_size(disk.needed_bytes)}"
        yield _warning("disk-low", member, text, f"free some space (df -h {path})")
    elif disk.lacks_inodes:
        text = f"{subject} has only {disk.free_inodes} of {disk.total_inodes} inodes left"
        yield _warning("disk-low", member, text, f"free some inodes (df -i {path})")


def _near_quota(outlook: Outlook) -> list[Database]:
    """The fullest first. One database that reaches its quota stops all puts."""
    near = (e for e in outlook.databases if 0 < NEARLY_FULL * e.quota_bytes <= e.total_bytes)
    return sorted(near, key=lambda each: -each.total_bytes / each.quota_bytes)


def nearly_full(outlook: Outlook) -> Space | None:
    """The sizes show free pages, but not how much of the rest is history."""
    if not (near := _near_quota(outlook)):
        return None
    member, total, in_use, quota = near[0]
    text = (
        f"the database of {member} has {format_size(total)}, {percent(total / quota)} of the quota"
    )
    if all(0 < each.in_use_bytes < HALF_FULL * each.quota_bytes for each in near):
        text += f"; {format_size(total - in_use)} of it are unused"
        return Space(finding=text, contents="fragmentation", quota_bytes=quota)
    return Space(finding=text, quota_bytes=quota)


def _of_quota(outlook: Outlook) -> Iterator[HealthWarning]:
    """`health_hints.add_hints` adds its hint."""
    if space := nearly_full(outlook):
        yield {
            "code": "quota-near",
            "member": _near_quota(outlook)[0].member,
            "text": space.finding,
        }


def _of_versions(versions: Mapping[str, str]) -> Iterator[HealthWarning]:
    """etcd supports mixed versions only during an upgrade."""
    members: dict[str, list[str]] = {}
    for name, version in versions.items():
        members.setdefault(version, []).append(name)
    if len(members) > 1:
        groups = "; ".join(f"{version} on {listed(names)}" for version, names in members.items())
        text = f"the members run different versions: {groups}"
        yield _warning("mixed-versions", None, text, "finish the upgrade, one member at a time")


def _of_certificates(outlook: Outlook) -> Iterator[HealthWarning]:
    now_s = outlook.now_s
    valid = (each for each in outlook.certificates if not each.expiry.has_passed(now_s))
    for found in _described((each for each in valid if each.expiry.is_near(now_s)), "expires"):
        yield _warning("certificate-expiring", *found)


def expired(
    certificates: Iterable[Certificate], now_s: float, verb: str = "expired"
) -> list[HealthReason]:
    """A reason for each certificate that has expired by a time, in seconds since 1970."""
    found = (each for each in certificates if each.expiry.has_passed(now_s))
    return [
        {"member": member, "code": "certificate-expired", "text": text, "hint": hint}
        for member, text, hint in _described(found, verb)
    ]


def _described(
    certificates: Iterable[Certificate], verb: str
) -> Iterator[tuple[str | None, str, str]]:
    """The member, the text and the hint of each. One that several ports present is named once."""
    by_expiry: dict[Expiry, list[Certificate]] = {}
    for each in certificates:
        by_expiry.setdefault(each.expiry, []).append(each)
    for expiry, found in sorted(by_expiry.items()):
        endpoints = listed([each.endpoint for each in found])
        place = f"in {expiry.path}" if expiry.path else f"of {endpoints}"
        when = f"{expiry.not_after:%Y-%m-%d %H:%M:%S} UTC"
        members = {each.member for each in found}
        yield (
            members.pop() if len(members) == 1 else None,
            f"the certificate {expiry.subject!r} {place} {verb} at {when}",
            str(found[0].hint),
        )


def _warning(code: WarningCode, member: str | None, text: str, hint: str) -> HealthWarning:
    return {"code": code, "member": member, "text": text, "hint": hint}
