"""The load of a drill, and the history of what its clients saw.

    handle ──socket──► __main__ ─► clients ─┬─ writers, readers   `rate`: fixed rate, no retries
    (the drill's     (a process of          ├─ watchers           `watcher`: resume elsewhere
     own process)     its own)              ├─ lease clients      `lease`
                                            └─ final read         `final_read`

`connection` connects to one endpoint, `recorder` writes one record of `tools.check.history` for
each attempt, and `operations` draws the requests. A request is never repeated, so that unknown
outcomes stay unknown. The probe does not judge.

    message   the messages between the drill's process and the probe
    machine   measures how busy the machine is
"""

from __future__ import annotations

from conclave.tools.drill.errors import NoLoad
from conclave.tools.drill.probe.handle import Probe
from conclave.tools.drill.probe.message import Live, Recording

__all__ = ["Live", "NoLoad", "Probe", "Recording"]
