"""A *change* gives one field one value. Its *effect* is what the children have changed after it."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.model.records import grouped
from conclave.tools.explore.objects.children import Children, Place, changed_places
from conclave.tools.explore.properties.desired import patch_between, with_change
from conclave.tools.explore.properties.differences import (
    has_other_objects,
    is_opaque,
    may_block_pods,
    rebased,
)
from conclave.tools.explore.properties.sums import loses_words, replaces_value

FULL_WORTH: Final = 16
"""A creation of this `worth_of` does not wait for further changes."""
RISKY_WORTH: Final = 4
"""The most common bugs are an ignored change, and a child that a change should add or remove."""


@dataclass(eq=False)
class Change:
    """One value of one field."""

    before: Observation
    """The unchanged sample, just before the field's first change."""
    after: Observation
    mark: str
    """As in its field."""
    previous: Change | None = None
    """The field's value before this one."""
    wanted: Children | None = None
    """The children that it should have had; None = they are unknown."""
    remark: Remark | None = None
    """Why no creation could show them."""
    complaints: tuple[str, ...] = ()
    """Of a creation that lacks children. The controller may have stopped before them."""
    is_surprise: bool = False
    """Its own creation has other children."""
    breaks_operator: bool = False
    """Its own creation has a panic, or writes without end."""
    part: object = None
    """After a creation that was split: the same for the changes that stay together."""
    looks_wrong: bool = False
    """A shared creation points to it, or its field has a panic, a loop or an incomplete undo."""

    def applied_to(self, desired: dict[str, Any]) -> dict[str, Any]:
        """Return a desired state with this change."""
        return dict(with_change(desired, self.before.desired, self.after.desired))

    def alone(self, plain: Children) -> Children:
        """Return the children that a creation with only this change should have."""
        return rebased(plain, self.before.children, self.after.children, self.effect)

    def has_effect_of(self, other: Change) -> bool:
        """Whether both have given the same places the same values."""
        different = changed_places(self.after.children, other.after.children)
        return self.effect == other.effect and self.effect.isdisjoint(different)

    @property
    def may_block_pods(self) -> bool:
        """Whether pods that do not start would be no news."""
        return any(may_block_pods(it, self.after.children.get(it, "")) for it in self.effect)

    @property
    def may_override(self) -> bool:
        """Whether it only adds to the sample, but replaces a value of a child. That value may
        come from another field."""
        only_adds = not loses_words(json.dumps(self.before.desired), json.dumps(self.after.desired))
        return only_adds and replaces_value(self.before.children, self.after.children)

    @property
    def patch(self) -> dict[str, Any]:
        """It as a merge patch of the unchanged sample."""
        return patch_between(self.before.desired, self.after.desired)

    @cached_property
    def effect(self) -> set[Place]:
        """The places that it has changed."""
        return changed_places(self.before.children, self.after.children)

    @cached_property
    def is_special(self) -> bool:
        """Whether it would spoil the creation of others."""
        is_troubled = self.after.trouble.has_stopped or self.is_declined
        return is_troubled or has_other_objects(self.before.children, self.after.children)

    @property
    def follows_surprise(self) -> bool:
        """Whether its field is already known to differ from a creation."""
        return self.previous is not None and self.previous.is_surprise

    @property
    def is_suspicious(self) -> bool:
        """Whether it may well show a bug. Its creation does not wait for further changes."""
        return self.follows_surprise or self.looks_wrong

    @property
    def is_declined(self) -> bool:
        """Whether the controller has only complained."""
        return bool(self.after.trouble.complaints) and not self.effect

    @property
    def worth(self) -> int:
        """How much its creation is likely to show, compared with that of a usual change."""
        is_risky = self.is_suspicious or self.is_special or not self.effect
        return 0 if self.is_declined else RISKY_WORTH if is_risky else 1

    @cached_property
    def group(self) -> object:
        """The same for changes that can share a creation, because they rarely hide each other."""
        hashes = frozenset(it for it in self.effect if is_opaque(it, self.after.children.get(it)))
        last = self.previous.after.children if self.previous else self.before.children
        is_stale = not hashes <= changed_places(last, self.after.children)
        if self.is_special or is_stale or self.follows_surprise:
            return self
        complaints = self.after.trouble.wordings()
        return bool(self.effect), hashes, self.may_override, self.may_block_pods, complaints


def groups_of(changes: Iterable[Change]) -> list[list[Change]]:
    """Return the changes of each creation, the most useful first. So a time limit loses little."""
    groups = grouped(changes, lambda each: each.part or each.group)
    return sorted(groups.values(), key=worth_of, reverse=True)


def worth_of(group: Iterable[Change]) -> int:
    """Return the worth of one creation with several changes."""
    return sum(each.worth for each in group)
