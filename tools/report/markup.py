"""Builds HTML in which everything is escaped that is not `Markup` already. Pure.

Keys, logs and findings may contain anything. `put` is the only place that turns text into markup.
It also replaces characters that HTML does not allow.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from markupsafe import Markup, escape

from conclave.tools.report.word import fit


def put(value: object) -> Markup:
    """Return any value as markup that is safe in elements and quoted attributes."""
    return value if isinstance(value, Markup) else escape(fit(str(value)))


def join(parts: Iterable[object], between: str = "") -> Markup:
    """Join parts."""
    return put(between).join(map(put, parts))


def element(name: str, *content: object, **attributes: object) -> Markup:
    """Return `<name attributes>content</name>`. A final underscore is removed from attribute
    names."""
    written = "".join(
        f' {key.rstrip("_").replace("_", "-")}="{put(value)}"' for key, value in attributes.items()
    )
    return Markup(f"<{name}{written}>{join(content)}</{name}>")  # noqa: S704  all values are escaped


def section(name: str, title: str, *content: object) -> Markup:
    """Return a section that links can point to; nothing if it has no content."""
    if not any(content):
        return Markup()
    heading = element("h2", title, id=f"{name}-title")
    return element("section", heading, *content, id=name, aria_labelledby=f"{name}-title")


def table(label: str, titles: Sequence[str], rows: Iterable[Sequence[object]]) -> Markup:
    """Return a table that scrolls if it is too wide, also by keyboard.

    The first cell of a row is its heading. Titles that begin with `#` have right-aligned numbers
    below.
    """
    figures = [title.startswith("#") for title in titles]
    head = join(
        element("th", title.lstrip("#"), scope="col", **_kind(number))
        for title, number in zip(titles, figures, strict=True)
    )
    body = [_row(row, titles) for row in rows]
    if not body:
        return Markup()
    whole = element("table", element("thead", element("tr", head)), element("tbody", *body))
    return element("div", whole, class_="scroll", role="region", tabindex=0, aria_label=label)


def _row(cells: Sequence[object], titles: Sequence[str]) -> Markup:
    """Each cell has its title, which a narrow screen shows in place of the head."""
    first, *rest = cells
    others = [
        element("td", cell, **_kind(title.startswith("#")), data_title=title.lstrip("#"))
        for cell, title in zip(rest, titles[1:], strict=True)
    ]
    head = element("th", first, scope="row", **_kind(titles[0].startswith("#")))
    return element("tr", head, *others)


def _kind(number: bool) -> dict[str, str]:
    return {"class_": "n"} if number else {}


def details(summary: object, *content: object) -> Markup:
    """Return a collapsed part."""
    if not any(content):
        return Markup()
    return element("details", element("summary", summary), *content)


def note(text: str) -> Markup:
    """Return a remark in small print; nothing without text."""
    return element("p", text, class_="note") if text else Markup()
