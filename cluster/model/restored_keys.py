"""The JSON documents of `conclave kv restore`, and of the keys that `kv get` reads as they were."""

from __future__ import annotations

from typing import Final, Literal, NotRequired, TypeAlias, TypedDict, get_args

from conclave.cluster.model.errors import BadRequest

KeyOutcome: TypeAlias = Literal[
    "created",
    "changed",
    "deleted",
    "unchanged",
    "extras",
    "newer",
    "expired",
    "conflicts",
    "too_large",
    "refused",
    "skipped",
]
"""The field of `RestoredKeys` that counts a key."""
OUTCOMES: Final[tuple[KeyOutcome, ...]] = get_args(KeyOutcome)
WRITTEN: Final[tuple[KeyOutcome, ...]] = ("created", "changed", "deleted")


class RevisionAt(TypedDict):
    """The cluster's revision at a time."""

    time: str
    """The time that was asked for, in RFC 3339."""
    revision: int
    """The cluster had reached it by that time."""
    uncertain_ms: float
    """It may lack the writes of this period before that time; 0 = it is exact."""


class ListedKey(TypedDict):
    """A key, and what the restore does with it."""

    outcome: KeyOutcome
    key: NotRequired[str]
    key_base64: NotRequired[str]
    """Instead of `key`, if that is not UTF-8."""
    reason: NotRequired[str]
    """Why a Kubernetes object is refused or skipped."""
    hint: NotRequired[str]
    """What to do about a refusal."""
    fields: NotRequired[list[str]]
    """The fields of a Kubernetes object that change, without values; [] = it is encrypted."""


class KindCount(TypedDict):
    """What the plan does with the objects of one kind."""

    kind: str
    """That of a custom resource ends with its group."""
    created: int
    changed: int
    deleted: int
    skipped: int
    refused: int


class RestoredKeys(TypedDict):
    """What a restore of keys has changed, or after a dry run what it would change."""

    dry_run: bool
    source_revision: int
    """The revision of the cluster, or of the snapshot, to which the keys return."""
    snapshot: str | None
    history: str | None
    """The ID of the history in the backups that has that revision; null = they were not read."""
    at: RevisionAt | None
    created: int
    changed: int
    deleted: int
    unchanged: int
    """Keys that already have the value and the lease of the source."""
    extras: int
    """Keys that the source lacks. They stay without `delete_extras`."""
    newer: int
    """Keys that stay because they have changed after the revision `until`."""
    expired: int
    """Keys that are left out because their lease has expired."""
    conflicts: int
    """Keys that stay because they have changed after the plan was made."""
    too_large: int
    """Keys that the cluster's `--max-request-bytes` does not permit."""
    refused: int
    """Kubernetes objects that cannot be restored, such as one that is being deleted."""
    skipped: int
    """Kubernetes objects that are not needed, such as Events."""
    unknown: int
    """Keys of a transaction that got no response."""
    remaining: int
    """Keys that were not sent, because the restore has stopped."""
    keys: list[ListedKey]
    """Up to 20 keys for each outcome, except `unchanged`."""
    namespace: str | None
    kinds: list[KindCount]
    """The plan for a namespace, or for kinds."""
    notes: list[str]
    """Facts about that plan, for people."""
    needs_restart: bool
    """Whether the user has to restart kube-controller-manager after the writes."""
    transactions: int
    """The restore is atomic if it has only one."""
    revision: int
    """The cluster's revision after the last write, or at the plan."""
    undo: str | None
    """The command that takes the restore back; null = nothing was written."""
    advice: str
    """The next step if there is nothing to write; "" = there is."""
    warnings: list[str]
    ms: float


class PastKey(TypedDict):
    """A key as it was."""

    key_base64: str
    value_base64: str
    create_revision: int
    mod_revision: int
    version: int


class PastKeys(TypedDict):
    """Keys as they were."""

    revision: int
    snapshot: str | None
    """null = they are from the cluster's history."""
    at: RevisionAt | None
    kvs: list[PastKey]
    """In the order of keys, up to the limit and up to 8 MiB."""
    count: int
    more: bool
    warnings: list[str]


def as_bytes(text: str) -> bytes:
    """The bytes of an argument. As in `sys.argv`, U+DC80 to U+DCFF stand for bytes."""
    try:
        return text.encode(errors="surrogateescape")
    except UnicodeEncodeError:
        raise BadRequest(f"{text!a} is not valid Unicode") from None
