"""Writes a diagnosis as one HTML page, in the frame of `tools.report.page`. Pure.

The page shows only what the document has, so it contains no value of a key and no secret.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from itertools import zip_longest
from typing import Any, Final

import msgspec
from markupsafe import Markup

from conclave.cluster.diagnosis.finding import is_decided
from conclave.cluster.diagnosis.sample import Sample
from conclave.cluster.model.diagnosis import DIAGNOSIS_SCHEMA, Cause, DiagnosisDocument, Incident
from conclave.tools.diagnosis.timeline import Timeline
from conclave.tools.report.markup import details, element, join, note, section, table
from conclave.tools.report.page import badge, whole_page
from conclave.tools.report.verdict import Tone, Verdict
from conclave.tools.report.word import NONE, clipped, first, plural
from conclave.tools.terminal.view.diagnosis_view import length_of
from conclave.tools.terminal.view.event_view import parse_time

CAUSES_MAX: Final = 20
INCIDENTS_MAX: Final = 100
TIMELINES_MAX: Final = 10
"""Only the latest incidents are shown, and fewer of them have plots."""
JSON: Final = "`conclave diagnose --json`"


def html_page(document: DiagnosisDocument, versions: Mapping[str, object]) -> str:
    """Return the page. `versions` is the result of `tools.version.version_document`."""
    found = Verdict(f"Diagnosis of {document['cluster']}", "", _tone(document), "", (), (), ())
    parts = {
        "Causes": _causes(document["causes"], with_evidence=True),
        "Warnings": _items(document.get("warnings", [])),
        "Not seen": _not_seen(document),
        "Timeline": _timeline(document["samples"]),
        "Incidents": _incidents(document["incidents"] or []),
        "Versions": _versions(document, versions),
        "Settings": _settings(document["settings"]),
    }
    shown = {title.lower().replace(" ", "-"): title for title, part in parts.items() if part}
    content = join(section(name, title, parts[title]) for name, title in shown.items())
    top = _header(found, document)
    return whole_page(found, top, list(shown.items()), content, JSON, DIAGNOSIS_SCHEMA)


def _tone(document: DiagnosisDocument) -> Tone:
    match document["verdict"]:
        case "clear":
            return Tone("No cause found", "✓", "green")
        case "incomplete":
            first_gap, *others = document["gaps"]
            more = ", and more" if others else ""
            return Tone(f"Not seen: {clipped(first_gap['subject'], 80)}{more}", "?", "yellow")
        case "undecided":
            return Tone("Undecided", "?", "yellow")
    decided = [each for each in document["causes"] if is_decided(each)]
    return Tone(plural(len(decided), "cause"), "✗", "red")


def _not_seen(document: DiagnosisDocument) -> Markup:
    pairs = zip_longest(document["not_seen"], document["gaps"])
    return _items([f"{text}. Next: {gap['next']}" if gap else text for text, gap in pairs])


def _header(found: Verdict, document: DiagnosisDocument) -> Markup:
    summaries = [cause["summary"] for cause in document["causes"][:CAUSES_MAX]]
    headline = clipped(document["headline"])
    source = "observed" if document["incidents"] is None else "the supervisor's records"
    return element(
        "header",
        element("h1", clipped(found.name, 120), " ", badge(found.tone)),
        _items(summaries, class_=f"reasons {found.tone.colour}"),
        element("p", f"{headline[:1].upper()}{headline[1:]}."),
        element(
            "p",
            f"{source} from {_utc(parse_time(document['began']))} "
            f"to {_utc(parse_time(document['ended']))}",
            class_="facts",
        ),
    )


def _items(texts: Sequence[str], **attributes: object) -> Markup:
    items = [element("li", clipped(text)) for text in texts]
    return element("ul", *items, **attributes) if items else Markup()


def _causes(causes: Sequence[Cause], *, with_evidence: bool) -> Markup:
    chosen, more = first(causes, CAUSES_MAX, JSON)
    return join([*(_cause(each, with_evidence) for each in chosen), note(more)])


def _cause(cause: Cause, with_evidence: bool) -> Markup:
    """Without `with_evidence`, the numbers are collapsed."""
    facts = {**cause["evidence"], **cause["details"]}
    rows = [(element("code", name), clipped(_fact(value))) for name, value in facts.items()]
    evidence = table("Evidence", ("evidence", "value"), rows)
    return join(
        [
            element("h3", clipped(cause["summary"]), class_="finding"),
            element("p", clipped(cause["text"])),
            element("p", element("b", "Next: "), clipped(cause["next"])) if cause["next"] else "",
            evidence if with_evidence else details("Evidence", evidence),
        ]
    )


def _fact(value: object) -> str:
    """Return a value of JSON as text."""
    if isinstance(value, dict):
        return ", ".join(f"{name}: {_fact(each)}" for name, each in value.items())
    if isinstance(value, list):
        return "; ".join(map(_fact, value))
    if isinstance(value, float):
        return f"{value:.0f}" if abs(value) >= 100 else f"{value:.3g}"
    return NONE if value is None else str(value)


def _timeline(samples: list[dict[str, Any]], mark: datetime | None = None) -> Markup:
    if not samples:
        return Markup()
    try:
        decoded = msgspec.convert(samples, list[Sample])
    except msgspec.ValidationError:
        return note("There are no plots, because another version of conclave took the samples.")
    timeline = Timeline(decoded, mark.timestamp() if mark else None)
    legend = f"0 s is {_utc(datetime.fromtimestamp(timeline.began, UTC))}."
    if mark:
        legend += " The dotted line marks the beginning of the incident."
    legend += " A gap in a line means that nothing was measured."
    return join([note(legend), timeline.html()])


def _incidents(incidents: Sequence[Incident]) -> Markup:
    """Return the latest incidents, the latest first."""
    chosen, more = first(incidents[::-1], INCIDENTS_MAX, JSON)
    drawn = [place for place, each in enumerate(chosen) if each["samples"]][:TIMELINES_MAX]
    parts = [_incident(each, place in drawn, place == 0) for place, each in enumerate(chosen)]
    if any(each["samples"] for place, each in enumerate(chosen) if place not in drawn):
        more = f"Only the latest {TIMELINES_MAX} timelines are shown. {more}".rstrip()
    return join([*parts, note(more)])


def _incident(incident: Incident, is_drawn: bool, is_open: bool) -> Markup:
    began = parse_time(incident["began"])
    facts = (_utc(began), length_of(incident["began"], incident["ended"]), incident["state"])
    timeline = _timeline(incident["samples"], began) if is_drawn else Markup()
    return element(
        "article",
        element("h3", clipped(incident["summary"]), class_="finding"),
        element("p", " · ".join(facts), class_="facts"),
        element("div", _causes(incident["causes"], with_evidence=False), class_="part"),
        timeline if is_open else details("Timeline", timeline),
        class_="incident",
    )


def _versions(document: DiagnosisDocument, versions: Mapping[str, object]) -> Markup:
    members = [
        (each["name"], each["role"] or NONE, each["version"] or "unknown")
        for each in document["members"]
    ]
    own = f"conclave {versions['conclave']}, Python {versions['python']}, {versions['platform']}"
    return join([element("p", own), table("Members", ("member", "role", "version"), members)])


def _settings(settings: Mapping[str, object]) -> Markup:
    """Of `auth-token`, only the kind is shown: its options say where the private key is."""
    rows = [
        (name, str(value).partition(",")[0] if name == "auth-token" else value)
        for name, value in settings.items()
    ]
    return table("Settings", ("setting", "value"), rows)


def _utc(moment: datetime | None) -> str:
    return f"{moment.astimezone(UTC):%Y-%m-%d %H:%M:%S} UTC" if moment else NONE
