"""The methods for the data: snapshots, past keys, saved states, recovery and maintenance.

A restore has a plan, which `dry_run` returns. To apply that plan, the caller sends the parameters
again with the facts that fix it, such as `sha256`. So the supervisor keeps no state while a user
reads the plan.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from typing import Annotated, TypedDict

import msgspec

from conclave.cluster.kubernetes.layout import NAMESPACE_NAME
from conclave.cluster.methods.method import (
    LONG_MS,
    REWRITE_MS,
    Method,
    Milliseconds,
    Params,
    declare,
)
from conclave.cluster.model.backup import (
    LATEST,
    RestoredSnapshot,
    SavedSnapshot,
    SnapshotList,
    SnapshotStatus,
    Verification,
)
from conclave.cluster.model.capabilities import (
    always,
    maintains,
    repairs,
    runs_members,
)
from conclave.cluster.model.document import (
    Alarm,
)
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import quoted
from conclave.cluster.model.location import check_spelling, is_object_url
from conclave.cluster.model.recovery import Bump, Recovery, Replaced
from conclave.cluster.model.restored_keys import PastKeys, RestoredKeys, RevisionAt, as_bytes

RESTORE_MS = 300_000
"""Time limit of `restore`. Services that cache keys start again after it, and Kubernetes takes long
on a busy machine."""
EXCLUSIVE_BUMP = "--keep-revisions and --bump-revision are mutually exclusive"
Revision = Annotated[int, msgspec.Meta(ge=1, le=2**63 - 1)]


@declare("recover", needs=repairs, limit_ms=LONG_MS)
class Recover(Method[Recovery], frozen=True):
    """Bring back a cluster that has lost its majority for good, as `conclave recover --yes` does.
    The recovery goes on if the client disconnects."""

    dry_run: bool = False
    """Only return the plan."""


@declare("install", needs=repairs, limit_ms=LONG_MS)
class Install(Method[Replaced], frozen=True):
    """Complete an unfinished recovery or restore, and return the result of the latest one."""


class OnState(Params, frozen=True):
    """Base class of commands that read a snapshot, or a state from scheduled backups."""

    at: str | None = None
    """The state at this time: RFC 3339, or a duration such as `10m` for ten minutes ago."""
    revision: Revision | None = None
    """The state at this revision."""
    history: str | None = None
    """The ID of one history in the backups, as `snapshot.list` has it. Alone, its newest state."""
    identity: str | None = None
    """The absolute path of the file with the private key, for encrypted backups."""

    def __post_init__(self) -> None:
        _check_absolute(self, "identity")


def _check_absolute(params: Params, *names: str) -> None:
    for name in names:
        path = getattr(params, name)
        if path is not None and (not path.startswith("/") or "\0" in path):
            shown = "" if name == "identity" else f", not {path!r}"  # it may be the key itself
            raise ValueError(f"{name!r} must be an absolute path{shown}")


def _check_location(params: Params, name: str, *, accepts_latest: bool = True) -> None:
    if (value := getattr(params, name)) is not None:
        check_spelling(value)
    if not (is_object_url(value) or (accepts_latest and value == LATEST)):
        _check_absolute(params, name)


@declare("snapshot.save", needs=always, limit_ms=LONG_MS)
class SaveSnapshot(OnState, Method[SavedSnapshot], frozen=True, kw_only=True):
    """Save a snapshot of the most current node, as `conclave snapshot save` does. With `source`,
    `at`, `revision` or `history`, it is a state from the scheduled backups instead. The save goes
    on if the client disconnects."""

    path: str
    """An absolute path as the supervisor sees it, or the URL of an object."""
    compress: bool = False
    """Compress the file with gzip."""
    source: str | None = None
    """`latest`, or the absolute path or S3 URL of a directory with backups, or of one of them."""

    def __post_init__(self) -> None:
        _check_absolute(self, "identity")
        _check_location(self, "path", accepts_latest=False)
        _check_location(self, "source")
        if is_object_url(self.path) and (self.path.endswith("/") or self.path.count("/") < 3):
            example = f"{self.path.rstrip('/')}/snapshot.db"
            raise BadRequest("the URL has no name of a file", hint=f"add one: {quoted(example)}")
        if self.path.endswith("/"):
            raise ValueError(f"'path' must name a file, not the directory {self.path!r}")

    @property
    def from_backups(self) -> bool:
        """Whether no member is asked."""
        return (self.source, self.at, self.revision, self.history) != (None, None, None, None)


@declare("snapshot.status", needs=always, limit_ms=LONG_MS)
class CheckSnapshot(OnState, Method[SnapshotStatus], frozen=True, kw_only=True):
    """Check the checksum and all pages of a snapshot, as `conclave snapshot status` does."""

    path: str
    """As for `snapshot.restore`."""

    def __post_init__(self) -> None:
        OnState.__post_init__(self)
        _check_location(self, "path")


class OnBackups(Params, frozen=True):
    """Base class of the methods that read all scheduled backups."""

    directory: str | None = None
    """An absolute path, or an S3 URL. Default: the directory of the cluster's backups."""

    def __post_init__(self) -> None:
        _check_location(self, "directory", accepts_latest=False)


@declare("snapshot.list", needs=always, limit_ms=LONG_MS)
class ListSnapshots(OnBackups, Method[SnapshotList], frozen=True):
    """List the scheduled backups, as `conclave snapshot ls` does."""


@declare("snapshot.verify", needs=always, limit_ms=LONG_MS)
class VerifySnapshots(OnBackups, Method[Verification], frozen=True):
    """Verify the scheduled backups, as `conclave snapshot verify` does. If it finds a problem, the
    error's `data` has the fields of the result."""

    identity: str | None = None
    """The absolute path of the file with the private key. Without it, encrypted files are checked
    only against their checksums."""

    def __post_init__(self) -> None:
        OnBackups.__post_init__(self)
        _check_absolute(self, "identity")


class Flushed(TypedDict):
    """The result of `snapshot.flush`."""

    saved: bool
    """The backups have all writes that were acknowledged before the call."""


@declare("snapshot.flush", needs=always)
class FlushChanges(Method[Flushed], frozen=True):
    """Save the recorded changes now, instead of within `--backup-lag`. `saved` is true if the
    backups have all writes that were acknowledged before the call. It waits at most 3 s."""

    times: bool = False
    """Also save that an idle cluster had no changes until now, so that another machine can restore
    the present time."""


class Renewed(TypedDict):
    """The result of `snapshot.credentials`."""

    changed: bool


@declare("snapshot.credentials", needs=always, limit_ms=REWRITE_MS)
class RenewCredentials(Method[Renewed], frozen=True):
    """Give the scheduled backups new variables for their object store, as `conclave up` does. It
    fails, and changes nothing, unless they can list, write and read there."""

    location: str
    """The destination. Variables for another one apply when `reconfigure` has chosen it."""
    variables: dict[str, str]
    """Such as `AWS_ACCESS_KEY_ID`. They are not stored."""


@declare("snapshot.restore", needs=repairs, limit_ms=LONG_MS)
class RestoreSnapshot(OnState, Method[RestoredSnapshot], frozen=True, kw_only=True):
    """Replace the data of all nodes, as `conclave snapshot restore --yes` does. The restore goes on
    if the client disconnects."""

    path: str
    """A snapshot, a directory with scheduled backups, or stores that were set aside: an absolute
    path as the supervisor sees it, or an S3 URL. `latest` is the cluster's scheduled backups."""
    bump_revision: bool | Annotated[int, msgspec.Meta(ge=0, le=2**61)] = True
    """Add at least this many revisions, and mark the history as compacted. `true` = pass every
    revision that clients may have seen. `false` is the same as `keep_revisions`."""
    keep_revisions: bool = False
    """Keep the snapshot's revisions and history. Clients that resume a watch miss changes."""
    skip_hash_check: bool = False
    """Accept a file without a checksum."""
    disable_auth: bool = False
    """Accept a snapshot that turns authentication off."""
    dry_run: bool = False
    """Only check the snapshot, and return the warnings."""
    sha256: str | None = None
    """That of a dry run. Nothing is restored if the file has changed since."""
    copy: str | None = None
    """The absolute path of a copy to read instead. `path` then only names the snapshot."""

    def __post_init__(self) -> None:
        _check_absolute(self, "copy", "identity")
        if self.copy is None:
            _check_location(self, "path")

    @property
    def bump(self) -> Bump:
        """Both options as one. Raises `BadRequest` if they contradict each other."""
        if self.keep_revisions and self.bump_revision and self.bump_revision is not True:
            raise BadRequest(EXCLUSIVE_BUMP)
        if self.keep_revisions or not self.bump_revision:
            return 0
        return "auto" if self.bump_revision is True else self.bump_revision


class FromSource(Params, frozen=True):
    """Base class of commands that read keys as they were."""

    revision: Revision | None = None
    """As they were at this revision. With `snapshot`, it is a revision of that source."""
    at: str | None = None
    """As they were at this time: RFC 3339, or a duration such as `10m` for ten minutes ago."""
    snapshot: str | None = None
    """As they are in a snapshot or in scheduled backups, which `path` of `snapshot.restore` would
    name. Without it, the cluster's backups are read if its history is compacted."""
    history: str | None = None
    """As they are in this history of the backups. `snapshot` is then `latest` by default."""
    identity: str | None = None
    """The absolute path of the file with the private key, for encrypted backups."""
    skip_hash_check: bool = False
    """Accept a `snapshot` without a checksum."""

    def __post_init__(self) -> None:
        _check_absolute(self, "identity")
        _check_location(self, "snapshot")
        if self.history is not None and self.snapshot is None:
            msgspec.structs.force_setattr(self, "snapshot", LATEST)

    def check_source(self, *, is_required: bool = True) -> None:
        """Raise `BadRequest` unless the parameters name one state."""
        if is_required and self.revision is None and self.at is None and self.snapshot is None:
            raise BadRequest(
                "a revision, a time or a snapshot is required",
                hint="add --at 10m for ten minutes ago, --rev N, or --from SNAPSHOT",
            )
        if self.at is not None and self.revision is not None:
            raise BadRequest(
                "a time and a revision are mutually exclusive", hint="omit --at or --rev"
            )


class OnKeys(FromSource, frozen=True):
    """Base class of commands that also name the keys."""

    key: str | None = None
    """The key, or with `prefix` the beginning of the keys."""
    key_base64: str | None = None
    """Instead of `key`, if that is not UTF-8."""
    prefix: bool = False
    """Match all keys that begin with `key`."""

    def checked_key(self) -> bytes:
        """The key. Raises `BadRequest` unless the parameters name some keys and one source."""
        if (self.key is None) == (self.key_base64 is None):
            raise BadRequest("either 'key' or 'key_base64' is required")
        if not (key := self._decoded_key()) and not self.prefix:
            raise BadRequest("the key is empty", hint="for all keys, use '' with --prefix")
        self.check_source()
        return key

    def _decoded_key(self) -> bytes:
        try:
            return as_bytes(self.key or "") + b64decode(self.key_base64 or "", validate=True)
        except ValueError:
            raise BadRequest("'key_base64' is not valid base64") from None


@declare("kv.get", needs=always, limit_ms=LONG_MS)
class ReadKeys(OnKeys, Method[PastKeys], frozen=True):
    """Read keys as they were, as `conclave kv get --at` and `--from` do. Give `revision`, `at` or
    `snapshot`. For the present keys, use etcd's API."""

    limit: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 1_000
    """The most keys to return."""


@declare("kv.restore", needs=maintains, limit_ms=LONG_MS)
class RestoreKeys(OnKeys, Method[RestoredKeys], frozen=True):
    """Write keys again as they were, as `conclave kv restore --yes` does. Give a key with
    `revision`, `at` or `snapshot`, or give `namespace` or `kinds`. If something is left to do, the
    error's `data` has the fields of the result. The restore goes on if the client disconnects."""

    namespace: str | None = None
    """Restore this Kubernetes namespace with its objects. `key` is then the name of an object. The
    default state is the last one before the deletion began."""
    kinds: tuple[str, ...] = ()
    """Only the objects of these kinds, such as `Secret` or `widgets.example.com`. Without
    `namespace`, those of the whole cluster. A deleted CustomResourceDefinition then returns with
    its objects and what they own, by default as they were before its deletion began."""
    etcd_prefix: str | None = None
    """The API server's `--etcd-prefix`. Default: `/registry`."""
    until: Revision | None = None
    """Keep the keys that have changed after this revision."""
    delete_extras: bool = False
    """Delete the keys that were created since."""
    dry_run: bool = False
    """Only return what would change."""
    planned_at: Revision | None = None
    """The `revision` of a dry run. Keys that have changed since stay, and count as `conflicts`. To
    apply the same state, give the dry run's `source_revision` as `revision`, and its `history`."""
    list_to: str | None = None
    """The absolute path of a new file for all keys that the plan writes, one JSON line each."""
    copy: str | None = None
    """The absolute path of a copy to read instead of `snapshot`."""
    tmpdir: str | None = None
    """The directory for temporary files. Default: the supervisor's `$TMPDIR`."""
    request_timeout_ms: Milliseconds | None = None
    """Timeout of each request to a member. Default: 5 s."""
    cacert: str | None = None
    """The CA certificate that verifies the members. Default: the cluster's."""
    cert: str | None = None
    """A client certificate. The restore then has the rights of its user."""
    cert_key: str | None = None
    """The private key of `cert`."""

    def __post_init__(self) -> None:
        _check_absolute(self, "list_to", "copy", "tmpdir", "cacert", "cert", "cert_key")
        OnKeys.__post_init__(self)

    @property
    def selects_objects(self) -> bool:
        """Whether these name Kubernetes' objects instead of keys."""
        return self.namespace is not None or bool(self.kinds)

    @property
    def seeks_deletion(self) -> bool:
        """Whether the state is the last one before the deletion of a namespace or a kind began."""
        return self.selects_objects and self.revision is None and self.at is None

    def for_plan(self, plan: RestoredKeys) -> RestoreKeys:
        """The parameters that apply the plan of a dry run. `at` and `latest` would move on."""
        history = plan["history"]  # two histories in the backups may share a revision
        return msgspec.structs.replace(
            self,
            planned_at=plan["revision"],
            at=None,
            revision=plan["source_revision"],
            history=history,
            snapshot=self.snapshot or (LATEST if history else None),
        )

    def checked_key(self) -> bytes:
        """With `namespace` or `kinds`, the name of an object; b"" = all."""
        if not self.selects_objects:
            if self.etcd_prefix is not None:
                raise BadRequest("--etcd-prefix needs --namespace or --kind")
            return OnKeys.checked_key(self)
        if self.namespace is not None and not NAMESPACE_NAME.fullmatch(self.namespace):
            raise BadRequest(
                f"{self.namespace!a} is not a valid name of a namespace",
                hint="use lowercase letters, digits and hyphens",
            )
        if self.prefix or b"/" in (name := self._decoded_key()):
            raise BadRequest(
                "--namespace and --kind take the name of an object, but not a key or a prefix",
                hint="for example: --namespace shop --kind Secret db",
            )
        self.check_source(is_required=False)
        return name


def key_params(key: str | bytes) -> dict[str, str]:
    """The parameter of `RestoreKeys` for any key."""
    content = as_bytes(key) if isinstance(key, str) else key
    return {"key_base64": b64encode(content).decode()}


@declare("kv.revision", needs=always)
class FindRevision(Method[RevisionAt], frozen=True):
    """Look up the cluster's revision at a time, as `conclave kv restore --at` does."""

    at: str
    """RFC 3339, or a duration such as `10m` for ten minutes ago."""


class Compacted(TypedDict):
    """The result of `compact`."""

    revision: int
    """The oldest revision that can still be read."""


@declare("compact", needs=maintains, limit_ms=REWRITE_MS)
class Compact(Method[Compacted], frozen=True):
    """Discard the history of all keys before a revision."""

    revision: Revision | None = None
    """Default: the latest revision."""
    timeout_ms: Milliseconds | None = None
    """Time out after this duration. Default: after 2 minutes without progress."""


class Alarms(TypedDict):
    """The alarms that are active, or that `alarm.disarm` has disarmed."""

    alarms: list[Alarm]


@declare("alarm.disarm", needs=maintains)
class Disarm(Method[Alarms], frozen=True):
    """Disarm the alarms, and return them."""

    force: bool = False
    """Also disarm CORRUPT, and NOSPACE while a database is full."""


class SavedState(Params, frozen=True):
    """Base class of commands for a saved state."""

    name: str
    """Up to 32 characters from a-z 0-9 - _."""


class NamedState(TypedDict):
    """A saved state, and the time that its method took."""

    name: str
    ms: float


@declare("save", needs=runs_members)
class Save(SavedState, Method[NamedState], frozen=True):
    """Save the state of all members. Replaces an existing state with this name."""


class RestoredState(NamedState):
    """The result of `restore`."""

    restarted: list[str]
    """The services that were restarted, because they cache keys."""


@declare("restore", needs=runs_members, limit_ms=RESTORE_MS)
class Restore(SavedState, Method[RestoredState], frozen=True):
    """Restart all members from a saved state. Responds when the cluster is ready. The revision
    jumps ahead, and the history counts as compacted."""

    keep_revisions: bool = False
    """Keep the state's revisions and history. Clients that resume a watch miss changes."""
    disable_auth: bool = False
    """Accept a state that turns authentication off. An ephemeral cluster always does."""


@declare("alarm.list", needs=always)
class ListAlarms(Method[Alarms], frozen=True):
    """Return the active alarms, with their members."""
