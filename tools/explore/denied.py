"""Finds the requests that RBAC has denied. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from conclave.cluster.model.trace import FORBIDDEN, LACKS_RULE, Record

RULES_MAX: Final = 5


def missing_rules(records: Iterable[Record], clean: Iterable[Record] = ()) -> list[str]:
    """Return a sentence for each rule that a service lacks, unless `clean` shows that too."""
    known = {each.response for each in clean}
    responses = dict.fromkeys(it.response for it in records if it.response not in known)
    denied = (it for it in responses if it.startswith(FORBIDDEN) and LACKS_RULE in it)
    return [each.removeprefix(FORBIDDEN) for each in denied][:RULES_MAX]
