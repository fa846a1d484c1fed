"""Watches: sends the events of key intervals to many watchers. No I/O, like the state machine.

batch          finds the events of some revisions for all audiences of an index
cost           the cost of the hub's work, which bounds its share of a turn of the loop
hub            the watch hub: sends events to all watchers of a member, live or from history
interval_map   a map from intervals to values that finds all intervals containing a key
response       encoding of WatchResponses
stream         one client's watch stream
watcher        a watcher, and the index that finds the watchers of a key
"""

from __future__ import annotations

from conclave.node.watch.hub import WatchHub

__all__ = ["WatchHub"]
