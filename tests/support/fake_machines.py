"""A service with the parts `fake-1` and `fake-2`: the fake nodes without Kubernetes.

It appends each change to the file in its argument: a line of time, name and conditions.
"""

from __future__ import annotations

import asyncio
import os
import sys
import time

from conclave.tools.kube.fake_nodes.machines import Machines


class RecordedMachines(Machines):
    def _change(self, name: str, broken: set[str]) -> None:
        if broken != self._broken[name]:
            with open(sys.argv[1], "a") as file:
                print(time.monotonic(), name, "+".join(sorted(broken)) or "works", file=file)
        super()._change(name, broken)


if __name__ == "__main__":
    machines = RecordedMachines(["fake-1", "fake-2"])
    asyncio.run(machines.serve(int(os.environ["PORT"]), {}))
