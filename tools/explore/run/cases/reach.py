"""Reads from the trace how far a controller has got after an action. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from conclave.cluster.model.trace import KUBERNETES_WRITES, Record
from conclave.tools.explore.backend.kube.writes import is_key_of
from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.records import is_routine
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.explore.properties.cases import owners_of


def reached_objects(
    created: Mapping[str, Stored], of_user: Collection[str], records: Iterable[Record]
) -> Iterator[str]:
    """Yield the titles of the objects that the controller has got to, or got past.

    A controller handles its children in the order in which it has created them. So a write to one
    child shows that it has passed the earlier children of the same owner. A read shows less: it may
    precede the call that fails.

    Args:
        created: the run's objects by title, in the order of their creation.
        of_user: the titles of the objects that are not children.
        records: the requests since the action, and those after another change of the sample.
    """
    keys = {each.key for each in records if _is_write_of_spec(each)}
    owners = list[set[str]]()
    for title, stored in reversed(list(created.items())):
        is_written = any(is_key_of(each, stored) for each in keys)
        if title in of_user:
            if is_written:
                yield title
        elif is_written or owners_of(stored) in owners:
            owners.append(owners_of(stored))
            yield title


def has_reacted(
    records: Iterable[Record], earlier: Observation, action_ms: float, groups: Collection[str]
) -> bool:
    """Whether a request follows the creation of samples in some API groups.

    A poll, which was also sent in the second half of an earlier wait, may come from a blocked
    worker. It counts only if it lists the samples.
    """
    idle_ms, end_ms = (earlier.time_ms + 1e3 * earlier.waited_s * part for part in (0.5, 1))
    verbs = "get", "list", *KUBERNETES_WRITES
    requests = [each for each in records if each.verb in verbs and not is_routine(each)]
    others = (it for it in requests if it.verb != "list" or it.group not in groups)
    polls = {(it.verb, it.key) for it in others if idle_ms <= it.time_ms < end_ms}
    return any(it.time_ms >= action_ms and (it.verb, it.key) not in polls for it in requests)


def _is_write_of_spec(record: Record) -> bool:
    """A write also counts if it changes nothing, or is refused. A call into a pod does not."""
    is_call = record.key.startswith(("pods/", "services/")) and record.key.count("/") > 2
    return record.verb in KUBERNETES_WRITES and not (is_call or record.key.endswith("/status"))
