"""Refusals: the errors that the state machine returns instead of a result.

They are values, not exceptions. All members refuse an entry with the same value, and the member
that proposed it answers the client. Each class is one error of etcd; `node.api.errors` has the
codes and texts. Refusals of the last groups come from the parts around the state machine.
"""

from __future__ import annotations

from msgspec import Struct


class Refusal(Struct, frozen=True):
    """Base class of all refusals."""


# Malformed requests, refused before they enter the log.


class EmptyKey(Refusal, frozen=True):
    """A request or a compare has no key."""


class InvalidSortOption(Refusal, frozen=True):
    """The sort order or target is unknown."""


class ValueProvided(Refusal, frozen=True):
    """A value was sent together with `ignore_value`."""


class LeaseProvided(Refusal, frozen=True):
    """A lease was sent together with `ignore_lease`."""


class TooManyOperations(Refusal, frozen=True):
    """A txn has too many compares or operations on one level."""


class DuplicateKey(Refusal, frozen=True):
    """A txn changes one key twice on the same path."""


class Malformed(Refusal, frozen=True):
    """The bytes are not a message of the request's type."""

    reason: str


# Conflicts with the store, found when the request is applied or read.


class KeyNotFound(Refusal, frozen=True):
    """A put should keep the value or lease of a key that does not exist, or an operation has no
    type."""


class Compacted(Refusal, frozen=True):
    """The revision is below the compact revision."""

    compact_revision: int


class FutureRevision(Refusal, frozen=True):
    """The revision is newer than the current one."""

    revision: int
    """The store's current revision."""


class LeaseNotFound(Refusal, frozen=True):
    """No lease has this ID."""

    lease_id: int


class LeaseExists(Refusal, frozen=True):
    """The ID of a new lease is in use."""

    lease_id: int


class LeaseTtlTooLarge(Refusal, frozen=True):
    """The TTL exceeds `node.machine.lease.TTL_SECONDS_MAX`."""

    ttl: int


class NoSpace(Refusal, frozen=True):
    """The NOSPACE alarm is raised. Requests that grow the store are refused until it is
    disarmed."""


class CannotDefragment(Refusal, frozen=True):
    """A defragmentation could not free the space, for example because the disk is too low."""

    reason: str


class Corrupt(Refusal, frozen=True):
    """The CORRUPT alarm is raised, because the states of the members differ."""


# Users, roles and permissions.


class UserEmpty(Refusal, frozen=True):
    """The user has no name, or a request that needs a user has none."""


class UserExists(Refusal, frozen=True):
    """The name of a new user is in use."""


class UserNotFound(Refusal, frozen=True):
    """No user has this name."""


class RoleEmpty(Refusal, frozen=True):
    """The role has no name."""


class RoleExists(Refusal, frozen=True):
    """The name of a new role is in use."""


class RoleNotFound(Refusal, frozen=True):
    """No role has this name."""


class RoleNotGranted(Refusal, frozen=True):
    """The user does not have the role to be revoked."""


class PermissionNotGiven(Refusal, frozen=True):
    """The grant request has no permission."""


class PermissionNotGranted(Refusal, frozen=True):
    """The role does not have the permission to be revoked."""


class InvalidAuthManagement(Refusal, frozen=True):
    """The permission contains no key, or the change would remove the last administrator."""


class RootUserNotFound(Refusal, frozen=True):
    """Authentication cannot be enabled without the user root."""


class RootRoleNotGranted(Refusal, frozen=True):
    """Authentication cannot be enabled unless the user root has the role root."""


class AuthNotEnabled(Refusal, frozen=True):
    """A client tried to authenticate while authentication is disabled."""


class AuthFailed(Refusal, frozen=True):
    """The user does not exist or the password is wrong."""


class NoPasswordUser(Refusal, frozen=True):
    """The user was created without a password, or the password's hash is malformed."""


class AuthOldRevision(Refusal, frozen=True):
    """Users, roles or permissions have changed since the client was authenticated."""


class InvalidAuthToken(Refusal, frozen=True):
    """The token is unknown to this member or has expired."""


class PermissionDenied(Refusal, frozen=True):
    """The user lacks a permission."""


# Downgrades.


class WrongVersionFormat(Refusal, frozen=True):
    """The version is neither major.minor nor a semantic version."""


class InvalidDowngradeTarget(Refusal, frozen=True):
    """The target is not the previous minor release."""


class DowngradeInProgress(Refusal, frozen=True):
    """A downgrade is already announced."""


class NoDowngrade(Refusal, frozen=True):
    """No downgrade is announced."""


# Failures on the way through the cluster. Applying a request never returns them.


class NoLeader(Refusal, frozen=True):
    """No leader is known."""


class NotLeader(Refusal, frozen=True):
    """Only the leader can do this."""

    leader: int
    """Member ID of the leader, or 0 if unknown."""


class Stopped(Refusal, frozen=True):
    """The member is shutting down."""


class Timeout(Refusal, frozen=True):
    """There was no answer in time. A write may still happen."""


class LeaderFailed(Refusal, frozen=True):
    """The leader was replaced, and a snapshot hides whether the request was applied. It may or may
    not have happened."""


class TooManyRequests(Refusal, frozen=True):
    """Too many requests are waiting on this member."""


class RequestTooLarge(Refusal, frozen=True):
    """The request exceeds the size limit of a proposal."""


class NotSupportedForLearner(Refusal, frozen=True):
    """Learners do not serve this request."""


class BadLeaderTransferee(Refusal, frozen=True):
    """The member cannot become leader."""


class MemberNotFound(Refusal, frozen=True):
    """No member has this ID, or a removed member had it. IDs are never reused."""


# Membership changes. The leader checks them, and every member again when it applies them.


class MemberExists(Refusal, frozen=True):
    """The ID of a new member is in use."""


class PeerUrlExists(Refusal, frozen=True):
    """Another member has one of the peer URLs."""


class TooManyLearners(Refusal, frozen=True):
    """There would be more learners than `node.machine.roster.LEARNERS_MAX`."""


class MemberNotLearner(Refusal, frozen=True):
    """Only a learner can be promoted."""


# Membership changes that the leader alone refuses, because of the members that are up now.


class LearnerNotReady(Refusal, frozen=True):
    """The learner's log is too far behind the leader's."""


class NotEnoughStarted(Refusal, frozen=True):
    """After the change, too few voters would ever have been started."""


class Unhealthy(Refusal, frozen=True):
    """After the change, too few voters would be up."""
