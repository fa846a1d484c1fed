"""`quiet`: the writes end when nothing changes, and a restart replaces no pod, Secret or claim."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.waits import CLEAN_S, NO_WRITE_S, WRITES_POLL_S
from conclave.tools.explore.objects.history import replacements
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.run.cases.reactions import Reactions


def idle_and_restart(run: Reactions, case: Case) -> Iterator[Observation]:
    """Yield whether the writes end, and then what a restart does."""
    step = run.cluster.scenario.title_of(run.kind.clean.action_of(case.after))
    seen = _await_silence(run, NO_WRITE_S)
    yield replace(seen, when=f"after {step}")
    if seen.endless or seen.panic:
        return
    before = run.cluster.store.snapshot()
    run.restart()
    seen, clean = _await_silence(run, NO_WRITE_S / 2), run.cluster.clean_runs
    after = run.cluster.store.snapshot()
    title_of = run.titles(after)
    with clean.lock:
        # A controller may renew its own objects at each start, such as a webhook's certificate.
        of_start = {title_of(each) for each in clean.of_start}
        wrong = [
            each
            for each in replacements(before, after, title_of)
            if each.object not in of_start and not clean.objects.is_ignored(*each.place)
        ]
    yield replace(seen, when=f"after {step} and a restart", wrong=wrong)


def _await_silence(run: Reactions, silence_s: float) -> Observation:
    """Wait until the services have changed nothing for a time, or have done so for too long."""
    clock, revision = run.cluster.clock, run.cluster.revision()
    began_ms, limit_s = clock.now_ms(), min(run.limit_s, CLEAN_S)
    while True:
        run.services.timeline.sleep(WRITES_POLL_S)
        changes = run.changes_since(began_ms, revision)
        last_ms = changes[-1].time_ms if changes else began_ms
        if clock.now_ms() - last_ms >= 1e3 * silence_s:
            return run.glance(began_ms)
        # One late write is not a loop.
        if changes[2:] and run.services.exceeds((last_ms - began_ms) / 1e3, limit_s):
            return replace(run.glance(began_ms), endless=changes[-1])
