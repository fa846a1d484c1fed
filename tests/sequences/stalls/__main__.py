"""Searches for loads that stall a member's event loop, and so delay its heartbeats.

    python -m tests.sequences.stalls [--seeds 80] [--first 0] [--seed N] [--scale 10]

Each seed combines the sizes of one load. With --seed, the output also shows where the members were
during their long passes.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

from tests.sequences.stalls.run import run_seed


def main() -> int:
    """Run the seeds, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="tests.sequences.stalls",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--seeds", type=int, default=80, help="number of seeds")
    parser.add_argument("--first", type=int, default=0, help="the first of them")
    parser.add_argument("--seed", type=int, action="append", help="run only this seed")
    parser.add_argument("--scale", type=float, default=10, help="1 = the sizes that users bring")
    chosen = parser.parse_args()
    stalled = []
    for seed in chosen.seed or range(chosen.first, chosen.first + chosen.seeds):
        with tempfile.TemporaryDirectory(prefix="stalls-") as directory:
            result = run_seed(seed, chosen.scale, Path(directory), stacks=bool(chosen.seed))
        verdict = "STALLED" if result.stalled else "ok"
        print(f"seed {seed:<4} {result.longest_pass_s:.3f} s {verdict:<7} {result.load}")
        print(result.stacks, end="", flush=True)
        if result.stalled:
            stalled.append(seed)
    if stalled:
        print(f"{len(stalled)} seeds stalled the loop. To see where: make stalls SEED={stalled[0]}")
    return 1 if stalled else 0


if __name__ == "__main__":
    sys.exit(main())
