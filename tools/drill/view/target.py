"""The part of a report about the state in which a drill has left a target. Pure."""

from __future__ import annotations

from conclave.tools.drill.report.document import TargetState
from conclave.tools.drill.view.block import Block, Item, Items, Lines
from conclave.tools.drill.view.story import RESULTS
from conclave.tools.report.verdict import Tone

WRONG = Tone("", "✗", "red")


def target_blocks(state: TargetState) -> list[Block]:
    """Return members, alarms and keys, and the commands that repair them."""
    repairs = [Lines("to repair the target", state.repairs, folded=False, commands=True)]
    return [Items("target", _items(state)), *(repairs if state.repairs else ())]


def state_lines(state: TargetState) -> list[str]:
    """Return the same as plain lines, for a drill that has no report."""
    items = (
        f"{item.text} not checked" if item.tone == RESULTS["unchecked"] else item.text
        for item in _items(state)
    )
    return [f"target: {' · '.join(items)}", *(f"  to repair it: {each}" for each in state.repairs)]


def _items(state: TargetState) -> list[Item]:
    good, unchecked = RESULTS["ok"], RESULTS["unchecked"]
    items = [
        Item(f"{each.name} {each.role or 'not serving'}", good if each.role else WRONG)
        for each in state.members
    ]
    if state.alarms is None:
        items.append(Item("alarms", unchecked))
    else:
        items += [Item(f"alarm {name}", WRONG) for name in state.alarms] or [
            Item("no alarms", good)
        ]
    if state.keys_left is None:
        return [*items, Item("keys", unchecked)]
    return [*items, Item(f"{state.keys_left} keys left", WRONG if state.keys_left else good)]
