"""The cost of the hub's work, which bounds its share of a turn of the loop.

The work is a product: watchers × events × bytes. It therefore runs in *jobs*, generators that yield
the cost of each small step. The hub may change between two steps. One unit is about a microsecond.
The hub has no clock, so the costs are estimates.
"""

from __future__ import annotations

from collections.abc import Generator

Job = Generator[int, None, None]

TURN_COST = 10_000
"""Jobs pause when their cost has reached this sum."""
EVENT_COST = 5
"""Reading an event, or its previous value."""
SEARCH_COST = 10
"""Searching a key in one tree of intervals."""
WATCHER_COST = 2
"""Looking at a watcher, or moving it between two dicts."""
RESPONSE_COST = 5
"""Encoding a short response, and passing it to its connection."""
BYTES_PER_COST = 512
"""Bytes that are copied and sent for one unit."""
PIECE_BYTES = 32
"""Each separate piece of a response costs as much as this many bytes."""
