"""The checks before an operation changes a machine of a connected cluster. Each only reads."""

from __future__ import annotations

from typing import Final

from conclave.cluster.engine.external.engine import ConnectedEngine
from conclave.cluster.engine.machines.probe import Probe
from conclave.cluster.model.errors import Conflict, Unsafe
from conclave.wording import format_size

LOG_BYTES: Final = 2 * 64_000_000
"""etcd allocates its log file and the next one in advance."""


async def check_machine(engine: ConnectedEngine, name: str) -> Probe:
    """Check that the commands and the data directory in the target file are those of a member.

    Raises:
        ClusterError: they are not, or its machine does not respond.
    """
    control = engine.control(name)
    found, directory = await control.reach(), control.machine.data_dir
    members = {each.id: each for each, _ in engine.view.seen.values()}
    own = next((each for each in members.values() if each.name == name), None)
    responds = own is not None and own.responds
    problem = found.objection(directory)
    if members.get(found.member_id, own) is not own:
        problem = f"{directory} on its machine has the data of {members[found.member_id].name}"
    elif responds and not found.is_running:
        problem = "it responds, but its 'check' command finds no process"
    elif responds and not (found.member_id in members or found.holds_deleted):
        problem = f"it responds, but {directory} does not have its data; if that is lost, stop it"
    if problem:
        raise Conflict(f"cannot act on {name}: {problem}", hint=engine.check_hint)
    return found


def check_space(name: str, found: Probe, database_bytes: int) -> None:
    """Check that a new store fits beside the old one.

    Raises:
        Unsafe: it does not.
    """
    if found.free_bytes < (needed := database_bytes + LOG_BYTES):
        raise Unsafe(
            f"the new store of {name} needs {format_size(needed)}, but its disk has "
            f"{format_size(found.free_bytes)} free",
            hint="free space on its machine, then run the command again",
        )
