"""The frame of report.html: head, header and navigation. The page loads no other file.

The script only filters events, so the page works without it. The content security policy allows no
other script and no loading, whatever keys and logs contain.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Sequence
from importlib.resources import files
from typing import Final

from markupsafe import Markup

from conclave.tools.report.markup import element, note
from conclave.tools.report.verdict import Highlight, Tone, Verdict
from conclave.tools.report.word import clipped, first

FINDINGS_MAX: Final = 20


def whole_page(
    found: Verdict,
    top: Markup,
    links: Sequence[tuple[str, str]],
    content: Markup,
    json: str,
    schema: str,
) -> str:
    """Return a page.

    Args:
        links: the name of each section, with the text of its link.
        json: where programs get the report, in this `schema`.
    """
    anchors = (element("a", text, href=f"#{name}") for name, text in links)
    body = [
        Markup('<a class="skip" href="#content">Skip to the report</a>'),
        top,
        element("nav", *anchors, aria_label="Report sections"),
        element("main", content, id="content"),
        element("footer", "Machine-readable: ", json, ", ", element("code", schema), "."),
    ]
    return f"<!doctype html>\n{element('html', head(found), element('body', *body), lang='en')}\n"


def head(found: Verdict) -> Markup:
    """Return title, style, script, and the policy that allows only this script."""
    style, script = asset("page.css"), asset("page.js")
    digest = base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()
    policy = f"default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-{digest}'"
    return element(
        "head",
        Markup('<meta charset="utf-8">'),
        Markup('<meta name="viewport" content="width=device-width, initial-scale=1">'),
        Markup(f'<meta http-equiv="Content-Security-Policy" content="{policy}">'),  # noqa: S704
        element("title", f"{clipped(found.name, 80)}: {found.tone.word.lower()}"),
        element("style", style),
        element("script", script, type="module"),
    )


def asset(name: str) -> Markup:
    """Return the content of a file in this folder."""
    text = files("conclave.tools.report").joinpath(name).read_text(encoding="utf-8")
    return Markup(text)  # noqa: S704  it is our own


def header(found: Verdict, began: str, exit_code: int) -> Markup:
    """Return the outcome with its reasons, and the data of the run."""
    began = began.replace("T", " ").partition(".")[0].removesuffix("Z") + " UTC"
    facts = (*found.facts, began, f"exit code {exit_code}")
    chosen, more = first(found.reasons, FINDINGS_MAX, "report.json")
    reasons = [element("li", clipped(reason), class_="headline") for reason in chosen[:1]]
    reasons += [element("li", clipped(reason)) for reason in chosen[1:]]
    warned, more_warnings = first(found.warnings, FINDINGS_MAX, "report.json")
    warnings = [element("li", f"Warning: {clipped(text)}") for text in warned]
    return element(
        "header",
        element("h1", clipped(found.name, 120), " ", badge(found.tone)),
        element("p", clipped(found.title)) if found.title else "",
        element("ul", *reasons, class_=f"reasons {found.tone.colour}") if reasons else "",
        note(more),
        element("p", clipped(found.meaning), class_="meaning") if found.meaning else "",
        element("ul", *warnings, class_="reasons yellow") if warnings else "",
        note(more_warnings),
        element("p", " · ".join(facts), class_="facts"),
    )


def tiles(found: Verdict) -> Markup:
    """Return the most important results as large figures."""
    return element("ul", *map(tile, found.highlights), class_="tiles")


def tile(shown: Highlight) -> Markup:
    """Return a large figure with its label above and an explanation below."""
    return element(
        "li",
        element("span", shown.label, class_="label"),
        element("strong", shown.value, class_=shown.colour),
        element("span", shown.below, class_="below"),
    )


def badge(state: Tone) -> Markup:
    """Return a state with its symbol, word and colour."""
    glyph = element("span", state.glyph, aria_hidden="true")
    return element("span", glyph, f" {state.word}", class_=f"badge {state.colour}")
