"""The counts that each sequence prints in its script, and their sum. Pure."""

import json
import re
from collections import Counter

KEEP = "OPERATIONS_KEEP"
"""The variable with the directory of `--keep`."""
QUERIES, IN_GAPS, WRONG = "queries", "queries inside real gaps", "wrong"
REFUSED, EXCUSED = "refused outside real gaps", "refused inside real gaps"
LISTED, ERRORS = "refused inside a listed period", "failed without a proper refusal"
COMMANDS, FAILED_COMMANDS = "candidate commands", "failed candidate commands"
REFUSED_PERCENT_MAX = 1
REFUSAL = "# REFUSED: "
COUNTS = "# counts: "


def line_of(tally: dict[str, int]) -> str:
    return COUNTS + json.dumps(tally)


def tally_in(scripts: str) -> Counter:
    lines = re.findall(f"^{COUNTS}(.*)", scripts, re.MULTILINE)
    return sum((Counter(json.loads(each)) for each in lines), Counter())


def refusals_in(script: str) -> str:
    """The reports about refusals outside gaps, which alone do not fail a sequence."""
    return "".join(re.findall(f"^{REFUSAL}.*\n(?:#   .*\n)*", script, re.MULTILINE))


def refused_percent(tally: Counter) -> float:
    return 100 * tally[REFUSED] / max(tally[QUERIES] - tally[IN_GAPS], 1)


def refuses_too_often(tally: Counter) -> bool:
    return refused_percent(tally) > REFUSED_PERCENT_MAX


def text_of(tally: Counter) -> str:
    lines = []
    for name in (QUERIES, IN_GAPS, WRONG, EXCUSED, REFUSED, LISTED, ERRORS):
        lines.append(f"{tally[name]:6} {name}")
        if name == REFUSED:
            lines[-1] += f": {refused_percent(tally):.1f} %, at most {REFUSED_PERCENT_MAX} %"
        parts = sorted(each for each in tally if each.startswith(f"{name}: "))
        lines += [f"{tally[each]:12} {each.removeprefix(f'{name}: ')}" for each in parts]
    lines.append(f"{tally[FAILED_COMMANDS]:6} {FAILED_COMMANDS}, of {tally[COMMANDS]}")
    return "".join(f"# {line}\n" for line in lines)
