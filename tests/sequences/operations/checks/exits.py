"""Finds the nodes that have failed, in a cluster's events."""

import json
from pathlib import Path


class Exits:
    def __init__(self, data: Path) -> None:
        self._events = data / "events.jsonl"
        self._known: set[str] = set()

    def new_failures(self) -> list[str]:
        """The exits since the last call that the supervisor has not expected."""
        content = self._events.read_text(errors="replace") if self._events.exists() else ""
        # A full disk leaves a part of a line.
        lines = [line for line in content.splitlines() if line.count('{"seq"') == 1]
        exits = [line for line in lines if '"type":"node.exited"' in line and line.endswith("}")]
        events = [json.loads(line) for line in exits if line not in self._known]
        self._known.update(exits)
        return [
            f"{event['node']} ({event['reason']}: {event['detail']})"
            for event in events
            if not event["expected"]
        ]
