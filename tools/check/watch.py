"""The watch check: each watch shows exactly the requested changes, once and in order.

    announced      a watch has no records before its created response or after its cancellation
    filtered       all events belong to its range and kinds, and none precedes the start revision
    ordered        revisions ascend over all responses
    unique         no key appears twice at one revision
    atomic         the events of one revision come in one response
    bookmarkable   a progress notification is not below earlier events, and later ones are above it
    reliable       up to its horizon, it shows exactly the changes of the timeline, with the
                   right previous state if requested
    resumable      when a client resumes a watch with a new one, no revision is skipped
    compacted      a cancellation names a revision that a client compacted to (any revision if
                   other programs use the store), and the watch still needed older ones

The *timeline* is the reconstructed order of all writes. Only "reliable" needs it. The *horizon* of
a watch is the revision of its last event or notification, or `due_revision` if the recorder waited
for that. Events beyond the horizon may just be late.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from itertools import pairwise

from conclave.tools.check.history import (
    Compact,
    Event,
    History,
    KeyValue,
    WatchCanceled,
    WatchResponse,
)
from conclave.tools.check.keyspace import Change
from conclave.tools.check.text import describe_bytes, describe_interval, describe_kv, describe_time
from conclave.tools.check.timeline import Moment, Timeline
from conclave.tools.check.verdict import Finding, Verdict, judge
from conclave.tools.check.watch_span import WatchSpan, orphans, watch_spans

CHECK = "watch"


def check_watches(history: History, timeline: Timeline | None) -> Verdict:
    """Check all watches. Without a timeline, the expected events are not known."""
    spans = watch_spans(history.watches)
    findings = [
        Finding("announced", f"watch {each.watch} of stream {each.stream} was never created")
        for each in orphans(history.watches)
    ]
    for span in spans:
        findings += [
            *_check_order(span),
            *_check_progress(span),
            *_check_cancellation(span, history),
        ]
    findings += _check_resumption(spans)
    if timeline is None:
        return judge(CHECK, findings, "the order of writes is unknown" if spans else "")
    for span in spans:
        findings += _check_completeness(span, timeline, history)
    return judge(CHECK, findings)


def _finding(span: WatchSpan, rule: str, text: str, *moments: Moment | None) -> Finding:
    created = span.created
    where = describe_interval(created.key, created.range_end)
    subject = f"watch {created.watch} of stream {created.stream} at {created.endpoint} on {where}"
    causes = (moment.operation for moment in moments if moment is not None)
    ids = tuple(operation.id for operation in causes if operation is not None)
    return Finding(rule, f"{subject} from revision {span.start}: {text}", ids)


def _check_order(span: WatchSpan) -> Iterator[Finding]:
    seen: set[tuple[bytes, int]] = set()
    last, canceled = 0, False
    for record in span.records:
        if canceled:
            yield _finding(
                span, "announced", f"a response after the watch ended, {_when(record.at_ns)}"
            )
        canceled = canceled or isinstance(record, WatchCanceled)
        if not isinstance(record, WatchResponse) or not record.events:
            continue
        first = record.events[0].kv.mod_revision
        if first == last:
            yield _finding(span, "atomic", f"revision {last} was split across two responses")
        for event in record.events:
            yield from _check_events(span, event, last, seen)
            last = max(last, event.kv.mod_revision)
        if record.revision < last:
            text = f"header revision {record.revision} is lower than its event's revision {last}"
            yield _finding(span, "ordered", text)


def _check_events(
    span: WatchSpan, event: Event, last: int, seen: set[tuple[bytes, int]]
) -> Iterator[Finding]:
    revision = event.kv.mod_revision
    if revision < span.start:
        yield _finding(span, "filtered", f"{_describe(event)} precedes the start revision")
    if not span.wants(event.kv.key, _state(event)):
        yield _finding(span, "filtered", f"{_describe(event)} does not match the watch request")
    if (event.kv.key, revision) in seen:
        yield _finding(span, "unique", f"{_describe(event)} was delivered twice")
    elif revision < last:
        yield _finding(span, "ordered", f"{_describe(event)} was delivered after revision {last}")
    seen.add((event.kv.key, revision))


def _check_progress(span: WatchSpan) -> Iterator[Finding]:
    delivered = marked = 0
    for record in span.records:
        if not isinstance(record, WatchResponse):
            continue
        revisions = [event.kv.mod_revision for event in record.events]
        if not revisions:
            if record.revision < delivered:
                text = f"progress notification {record.revision} after revision {delivered}"
                yield _finding(span, "bookmarkable", text)
            marked = max(marked, record.revision)
        elif min(revisions) <= marked:
            text = f"an event at revision {min(revisions)} after progress notification {marked}"
            yield _finding(span, "bookmarkable", text)
        delivered = max([delivered, *revisions])


def _check_cancellation(span: WatchSpan, history: History) -> Iterator[Finding]:
    for record in span.records:
        if not isinstance(record, WatchCanceled) or not record.compact_revision:
            continue
        compacted = history.baseline.shared or any(
            isinstance(each.request, Compact)
            and each.request.revision == record.compact_revision
            and each.outcome != "failed"
            and each.start_ns <= record.at_ns
            for each in history.operations
        )
        if not compacted:
            text = f"canceled by compaction to {record.compact_revision}, which no client requested"
            yield _finding(span, "compacted", text)
        elif record.compact_revision <= span.start:
            text = f"canceled by compaction to {record.compact_revision}, which does not affect it"
            yield _finding(span, "compacted", text)


def _check_resumption(spans: list[WatchSpan]) -> Iterator[Finding]:
    subscriptions: dict[str, list[WatchSpan]] = defaultdict(list)
    for span in sorted(spans, key=lambda each: each.created.at_ns):
        subscriptions[span.created.subscription].append(span)
    for sequence in subscriptions.values():
        for earlier, later in pairwise(sequence):
            # Compacted events are gone. The client resumes after them.
            if later.start > max(earlier.delivered + 1, earlier.compacted):
                text = (
                    f"the previous watch delivered events only up to revision {earlier.delivered}"
                )
                yield _finding(later, "resumable", text)


def _check_completeness(span: WatchSpan, timeline: Timeline, history: History) -> Iterator[Finding]:
    shown: dict[int, list[Event]] = defaultdict(list)
    for event in span.events():
        shown[event.kv.mod_revision].append(event)
    due = (revision for revision in timeline.moments if span.start <= revision <= span.horizon)
    if not timeline.happened(span.horizon):
        yield _finding(span, "reliable", f"revision {span.horizon} does not exist")
    for revision in sorted({*shown, *due}):
        if revision <= history.baseline.revision:
            continue
        moment = timeline.moments.get(revision, Moment(revision, ()))
        wanted = [change for change in moment.changes if span.wants(*change)]
        yield from _compare(span, moment, wanted, shown[revision])
        for event in shown[revision]:
            yield from _compare_previous(span, moment, event, timeline, history)


def _compare(
    span: WatchSpan, moment: Moment, wanted: list[Change], events: list[Event]
) -> Iterator[Finding]:
    # An event that appears twice is reported as "unique".
    got = list(dict.fromkeys((event.kv.key, _state(event)) for event in events))
    if got == wanted:
        return
    missing = [_describe_change(each) for each in wanted if each not in got]
    extra = [_describe_change(each) for each in got if each not in wanted]
    text = f"at revision {moment.revision} "
    if missing or extra:
        text += f"missing: {', '.join(missing) or 'none'}; unexpected: {', '.join(extra) or 'none'}"
    else:
        text += "the events were delivered out of order"
    yield _finding(span, "reliable", text, moment)


def _compare_previous(
    span: WatchSpan, moment: Moment, event: Event, timeline: Timeline, history: History
) -> Iterator[Finding]:
    previous = moment.revision - 1
    right = timeline.space.at(event.kv.key, previous) if span.created.prev_kv else None
    if event.prev_kv == right or previous < history.baseline.revision:
        return
    if event.prev_kv is None and _may_be_compacted(previous, history):
        return
    before = f"prev_kv {describe_kv(event.prev_kv)}, expected {describe_kv(right)}"
    text = f"{_describe(event)} with {before}"
    yield _finding(span, "reliable", text, moment)


def _may_be_compacted(revision: int, history: History) -> bool:
    return history.baseline.shared or any(
        isinstance(each.request, Compact)
        and each.request.revision > revision
        and each.outcome != "failed"
        for each in history.operations
    )


def _state(event: Event) -> KeyValue | None:
    return event.kv if event.kind == "put" else None


def _describe(event: Event) -> str:
    if event.kind == "put":
        return f"put {describe_kv(event.kv)}"
    return f"delete {describe_bytes(event.kv.key)} at revision {event.kv.mod_revision}"


def _describe_change(change: Change) -> str:
    key, state = change
    return describe_kv(state) if state else f"{describe_bytes(key)} deleted"


def _when(at_ns: int) -> str:
    return f"at {describe_time(at_ns)}"
