"""Prints the plan, the progress and the result of a recovery or a restore."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from conclave.cluster.client.interruption import response_to
from conclave.cluster.model.errors import Interrupted, NoCluster, NotRunning, Unreachable
from conclave.cluster.model.hints import Hint, again
from conclave.cluster.model.recovery import NodeData, RecoveryPlan, Replaced
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.terminal.progress_bar import WorkBar
from conclave.tools.terminal.signals import Terminated
from conclave.tools.terminal.view.table import columns, printable
from conclave.wording import counted, format_bytes, noun_for

HEADINGS = ("NODE", "STATE", "TERM", "INDEX", "REVISION", "STORE")


def contents_text(revision: int, keys: int, size_bytes: int) -> str:
    """`revision 7, 5 keys, 52K`."""
    return f"revision {revision}, {counted(keys, 'key')}, {format_bytes(size_bytes)}"


def plan_lines(plan: RecoveryPlan) -> list[str]:
    """The nodes, the verdict, and what follows from it."""
    verdict = "The majority is lost" if plan["needed"] else "No recovery is needed"
    lines = [*columns([HEADINGS, *map(_cells, plan["nodes"])]), f"{verdict}: {plan['reason']}."]
    if plan["survivor"]:
        lines += [
            f"Plan: take {plan['survivor']}, because {plan['why']}.",
            "  All nodes restart with its whole log applied. Their settings stay.",
            "  The revision jumps ahead, and the history counts as compacted.",
            "  The old stores are set aside. Nothing is deleted.",
        ]
    if plan["instead"]:
        lines.append(f"  next: {', then '.join(plan['instead'])}")
    return lines


def _cells(node: NodeData) -> list[str]:
    numbers = (node["term"], node["index"], node["revision"])
    return [
        node["name"],
        node["state"] + (", learner" if node["learner"] else ""),
        *("-" if number is None else str(number) for number in numbers),
        printable(": ".join(filter(None, (node["store"], node["detail"])))),
    ]


def result_lines(cluster: str, result: Replaced) -> list[str]:
    """The new data, and the place of the old."""
    verb = "recovered" if result["operation"] == "recover" else "restored"
    contents = contents_text(result["revision"], result["keys"], result["bytes"])
    nodes = f"{noun_for(len(result['nodes']), 'node')} {' '.join(result['nodes'])}"
    lines = [f"{cluster} {verb} from {result['source']}", f"  {nodes}, {contents}"]
    if result["bumped_to"]:
        lines.append(f"  the revision is now {result['bumped_to']}, and the history is compacted")
    if result["restarted"]:
        lines.append(f"  restarted because they cache the data: {' '.join(result['restarted'])}")
    lines.append(f"  the old stores were set aside in {result['set_aside']}")
    if result["undo"] and result["operation"] == "restore":
        lines.append(f"  to bring their data back: {result['undo']}")
    return [*map(printable, lines)]


@contextmanager
def working(session: Session, text: str, late: Hint | None = None) -> Iterator[None]:
    """Show a progress bar, and say how an interruption has ended the work.

    Args:
        late: the message if the work goes on; None = it changes nothing.
    """
    try:
        with WorkBar(text, shown=session.draws):
            yield
    except NotRunning as error:
        if not late or isinstance(error, NoCluster | Unreachable):
            raise
        raise Failure(
            "the supervisor has exited before the work was complete",
            code=Exit.NOT_RUNNING,
            hint=again(),
        ) from error
    except (KeyboardInterrupt, Terminated) as interruption:
        has_stopped = response_to(interruption).get("error", {}).get("code") == Interrupted.code
        if late and not has_stopped:
            session.note(str(session.addressed(late)))
        else:
            session.note("interrupted: no data was replaced")
        raise
