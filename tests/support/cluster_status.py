"""Status documents in short form, for tests of conditions."""

from __future__ import annotations

from conclave.cluster.model.document import NodeDocument, StatusDocument
from tests.support.status_document import node_document, status_document


def status_of(
    state: str,
    leader: str | None = None,
    term: str = "0",
    commit: str = "0",
    at: str = "0",
    **nodes: str,
) -> StatusDocument:
    """A document with nodes given as name="state/applied" or "state/applied/age"; times in ms."""
    rows = [node_of(name, *text.split("/")) for name, text in nodes.items()]
    return status_document(
        state=state,
        leader=leader,
        term=int(term),
        commit=int(commit),
        uptime_ms=float(at),
        elections=0,
        leaderless_ms=0.0,
        quorum={"needed": len(rows) // 2 + 1, "up": len(rows), "voters": len(rows)},
        endpoints=[row["client"] for row in rows],
        nodes=rows,
    )


def node_of(name: str, state: str, applied: str, age: str = "0") -> NodeDocument:
    index = int(applied)
    return node_document(
        name,
        state=state,
        applied=index,
        commit=index,
        age_ms=float(age),
        client=f"127.0.0.1:{name}",
    )
