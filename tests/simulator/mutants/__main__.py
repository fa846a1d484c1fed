"""Searches seeds that reveal planted bugs; run by `make sim-mutants`.

The exit code is 1 if a bug is not found.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterator, Sequence

from tests.simulator.mutants import known_seeds
from tests.simulator.mutants.catalogue import MUTANTS
from tests.simulator.mutants.search import Search, search

WIDTH = 110
"""Characters of a failure that are shown."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command line and return the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulator.mutants", description=__doc__)
    parser.add_argument("numbers", type=int, nargs="*", help="of mutants; by default all")
    parser.add_argument("--seeds", type=int, default=2_000, help="how many at most")
    parser.add_argument("--first", type=int, default=0, help="the first of them")
    parser.add_argument("--steps", type=int, help="steps of each run; by default the simulator's")
    parser.add_argument("--workers", type=int, help="processes; by default one per core")
    parser.add_argument("--remember", action="store_true", help="store the seeds that are found")
    parser.add_argument("--json", action="store_true", help="one JSON document")
    options = parser.parse_args(arguments)
    numbers = options.numbers or list(MUTANTS)
    seeds = range(options.first, options.first + options.seeds)
    found = []
    for state in search(numbers, seeds, options.steps, options.workers):
        found.append(state)
        if options.remember and state.seed is not None:
            known_seeds.remember(state.name, state.seed)
        if not options.json:
            show(line(state))
    found.sort(key=lambda state: (state.number, state.blind))
    survivors = [state.number for state in found if not state.killed]
    if options.json:
        document = {"mutants": [each.document() for each in found], "survivors": survivors}
        show(json.dumps(document, indent=2))
    else:
        show("\n".join(table(found)))
    return 1 if survivors else 0


def show(text: str) -> None:
    print(text, flush=True)  # noqa: T201


def table(found: Sequence[Search]) -> Iterator[str]:
    """The results as lines of text."""
    yield ""
    yield from map(line, found)
    killed = [state for state in found if state.killed and not state.blind]
    blind = [state for state in found if state.blind]
    yield f"killed {len(killed)} of {len(found) - len(blind)} mutants"
    if blind:
        seen = sum(state.killed for state in blind)
        yield f"and {seen} of {len(blind)} without the product's own checks"


def line(state: Search) -> str:
    """One result as a line of text."""
    name = state.mutant.name + (" (no own checks)" if state.blind else "")
    if state.killed:
        fate = f"seed {state.seed:<5} {state.phase:>4} {state.step:>6}  {state.how[:WIDTH]}"
    else:
        fate = f"SURVIVED {state.runs} runs"
    void = f"  (void: {len(state.void)})" if state.void else ""
    return f"{state.number:>2} {name:<62} {fate}{void}"


if __name__ == "__main__":
    sys.exit(main())
