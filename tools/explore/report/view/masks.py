"""Words for the learned masks of a search."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from conclave.tools.explore.model.records import grouped
from conclave.tools.explore.model.words import first_few
from conclave.tools.explore.objects.expected import Mask
from conclave.tools.terminal.view.table import printable
from conclave.wording import counted

CERTIFICATE: Final = re.compile(r"(?:caBundle|[Cc]ert(?:ificate)?|\.(?:crt|key|pem|p12|jks))\]?$")
"""Each run has a new certificate, and many fields contain a copy of it."""
SINGLE_MAX: Final = 2
"""More masks of one object share a line, without their values."""
NAMED_MAX: Final = 3


def mask_lines(masks: Sequence[Mask]) -> Iterator[str]:
    """Yield each mask with its values."""
    for mask in masks:
        what = f"{mask.object} {mask.field}" if mask.field else f"the number of {mask.object}"
        steps = ", ".join(f"step {each}" if each else "the start" for each in mask.steps)
        when = f" after {steps}" if steps else ""
        yield printable(f"{what} is not compared{when}; clean runs had {', '.join(mask.values)}")


def grouped_mask_lines(masks: Sequence[Mask]) -> Iterator[str]:
    """Yield a line for many masks of one object, and a last one for all certificates."""
    by_object = grouped(masks, lambda it: "" if CERTIFICATE.search(it.field) else it.object)
    certificates = by_object.pop("", [])
    for title, own in by_object.items():
        if len(own) <= SINGLE_MAX:
            yield from mask_lines(own)
        else:
            fields = _some([each.field or "their number" for each in own])
            yield printable(f"{title} has {len(own)} fields that are not compared: {fields}")
    if len(certificates) <= 1:
        yield from mask_lines(certificates)
    else:
        count, titles = counted(len(certificates), "field"), [it.object for it in certificates]
        yield printable(f"{count} with certificates or keys are not compared, in {_some(titles)}")


def _some(names: Sequence[str]) -> str:
    return ", ".join(first_few(list(dict.fromkeys(names)), NAMED_MAX))
