"""Tables with titles, which give up columns on a narrow terminal."""

from __future__ import annotations

from collections.abc import Sequence

from conclave.tools.terminal.view.colour import Paint
from conclave.tools.terminal.view.table import column_widths, columns, line_width, wrap

WRAPPED_MIN = 17
"""A table gives up its optional columns before it wraps a text at fewer characters than this."""


def titled_table(
    titles: Sequence[str], rows: Sequence[Sequence[str]], paint: Paint, optional: Sequence[str] = ()
) -> list[str]:
    """A table with titles. On a terminal that is too narrow, these steps follow until it fits:

    1. Long titles take two lines.
    2. The `optional` columns are hidden, in their order. A last line names them.
    3. Long cells are wrapped.
    """
    limit = paint.width
    if limit is None or line_width(column_widths([titles, *rows])) <= limit:
        return columns([[paint(title, "bold") for title in titles], *rows])
    sizes = column_widths(rows)
    heading = zip(*map(_in_two_lines, titles, sizes), strict=True)
    cells = [[paint(part, "bold") for part in line] for line in heading if any(line)]
    cells += [list(row) for row in rows]
    needed = [min(size, WRAPPED_MIN) for size in column_widths(cells)]
    shown = list(range(len(titles)))
    for title in optional:
        if title in titles and line_width([needed[at] for at in shown]) > limit:
            shown.remove(titles.index(title))
    lines = columns([[row[at] for at in shown] for row in cells], limit)
    if hidden := [title for at, title in enumerate(titles) if at not in shown]:
        lines += wrap(paint(f"hidden: {', '.join(hidden)} (`| cat` shows all)", "dim"), limit)
    return [line for line in lines if line]


def _in_two_lines(title: str, cells_width: int) -> tuple[str, str]:
    """A title that is wider than its cells, split at the space that makes it narrowest."""
    splits = [(title[:at], title[at + 1 :]) for at, sign in enumerate(title) if sign == " "]
    if len(title) <= cells_width or not splits:
        return title, ""
    return min(splits, key=lambda lines: max(map(len, lines)))
