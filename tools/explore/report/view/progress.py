"""Words for how far the services got in the clean runs, and for the signs that they are stuck."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from conclave.tools.explore.model.progress import Sign, StepProgress
from conclave.tools.explore.report.view.fit import columns_of, fitted, labelled
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import printable

CONSEQUENCE: Final = "so the rest of its code is not tested"
SIGNS_MAX: Final = 3
"""Without `-v`."""
SIGN_LINES: Final = 3


def label_of(signs: Sequence[Sign]) -> str:
    """Return `STUCK`, or `UNFINISHED` for an operator that may only be slow."""
    return "UNFINISHED" if all(each.kind == "unfinished" for each in signs) else "STUCK"


def stuck_clause(signs: Sequence[Sign]) -> str | None:
    """Return a few words for a headline; None = there is no sign."""
    if not signs:
        return None
    if label_of(signs) == "UNFINISHED":
        return f"the clean runs do not wait for the operator after step {signs[0].step}"
    step = min(each.step for each in signs if each.kind != "unfinished")
    return f"the operator is stuck {f'after step {step}' if step else 'from its start'}"


def step_texts(progress: Sequence[StepProgress]) -> list[str]:
    """Return a line for each step."""
    return [f"step {each.step}: {each.text}" for each in progress]


def sign_texts(signs: Sequence[Sign]) -> list[str]:
    """Return all signs, and then the different hints."""
    hints = list[str]()
    for sign in signs:
        if not any(each in sign.hint for each in hints):  # one may only add a condition
            hints.append(sign.hint)
    return [*map(_sign_text, signs), *(f"try: {each}" for each in hints)]


def stuck_lines(signs: Sequence[Sign], paint: Paint = PLAIN, *, whole: bool) -> Iterator[str]:
    """Yield the signs for a terminal.

    Args:
        whole: False = only the first signs of different kinds, and one hint, within the width.
    """
    if not signs:
        return
    title = f"{stuck_clause(signs)}, {CONSEQUENCE}"
    yield from labelled(label_of(signs), title, paint, "bold", "yellow")
    if whole:
        yield from (f"  {printable(text)}" for text in sign_texts(signs))
        return
    by_kind = dict[str, Sign]()
    for sign in signs:
        by_kind.setdefault(sign.kind, sign)
    shown = list(by_kind.values())[:SIGNS_MAX]
    for sign in shown:
        yield from fitted(_sign_text(sign), columns_of(paint), "  ", SIGN_LINES)
    if more := len(signs) - len(shown):
        yield f"  and {more} more; see -v"
    yield from fitted(f"try: {signs[0].hint}", columns_of(paint), "  ")


def _sign_text(sign: Sign) -> str:
    return f"{f'step {sign.step}' if sign.step else 'the start'}: {sign.text}"
