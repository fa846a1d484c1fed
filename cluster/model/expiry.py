"""When a certificate expires, and from when on that deserves a warning. Pure."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Final, NamedTuple

NOTICE_MAX: Final = timedelta(days=30)
NOTICE_FRACTION: Final = 0.2
"""The last part of a short life. cert-manager, for example, renews with a third of it left."""


class Expiry(NamedTuple):
    """When one certificate expires."""

    not_after: datetime
    path: str
    """Its file; "" = a server has presented it."""
    subject: str
    not_before: datetime

    def has_passed(self, now_s: float) -> bool:
        """`now_s` is in seconds since 1970."""
        return self.not_after.timestamp() <= now_s

    def is_near(self, now_s: float) -> bool:
        """Whether it expires soon, or has expired. `now_s` is in seconds since 1970."""
        notice = min(NOTICE_MAX, NOTICE_FRACTION * (self.not_after - self.not_before))
        return self.not_after.timestamp() - now_s < notice.total_seconds()
