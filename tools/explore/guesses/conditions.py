"""Guesses what a false condition means, from its type and its reason."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

TROUBLE: Final = re.compile(r"Stalled|Degraded|\w*(?:Error|Failed|Failure)")
WORK: Final = re.compile(r"Progressing|Reconciling|\w*InProgress")
"""Many controllers add a condition of these types only when they need it."""
FINISHED: Final = re.compile(
    r"(?:Completed?|Done|Finished|Succe[a-z]+|OK|Ok|Ready|Available|Healthy|Running|Idle|Stable"
    r"|Steady(?:State)?|Expected|UpToDate|InSync|Reconciled|Synced|Converged|Applied|Deployed"
    r"|Installed|Provisioned|Created|Updated|Upgraded|Progressing|Reconciling|InProgress)$"
)
"""Some controllers only flip a condition's status, and keep the reason for which it was true."""
NOTHING_TO_DO: Final = re.compile(
    r"Not?\w*(?:Progress(?:ing)?|Reconciling|Changes?|Needed)|NoErrors?"
)
NEGATION: Final = re.compile(
    r"No[nt]?[A-Z]|Un[a-z]|Cannot|Never|Fail(?!over)|Error|Invalid|Missing|Insufficient|Partial"
    r"|Time|Wait|Roll(?:ed)?[Bb]ack"
)


class FalseCondition(NamedTuple):
    """The words of a condition whose status is false."""

    type: str
    reason: str
    message: str

    @property
    def may_report_failure(self) -> bool:
        """Work is also not in progress if it has failed, as with `ProgressDeadlineExceeded`."""
        if TROUBLE.fullmatch(self.type) or NOTHING_TO_DO.fullmatch(self.reason):
            return False
        if not self.reason:
            return bool(self.message)
        return not FINISHED.search(self.reason) or bool(NEGATION.search(self.reason))

    @property
    def may_equal_absence(self) -> bool:
        """Whether it seems to say only that there is no trouble, or no work."""
        is_optional = TROUBLE.fullmatch(self.type) or WORK.fullmatch(self.type)
        return bool(is_optional) and not self.may_report_failure
