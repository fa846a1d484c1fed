"""What the members and their machines really do, and what is wrong with that.

These checks know the acknowledged writes. They know neither the verb nor a rule of the product.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from tests.sequences.operations.members.client import FIRST_KEY, Client, Reading, Write
from tests.sequences.operations.members.machines import Machines
from tests.sequences.operations.shell import Violation
from tests.support.polling import pauses


class Member(NamedTuple):
    pid: int | None
    files: tuple[str, ...]
    """The entries of the data directory and of the store, with their inodes."""
    peers: frozenset[tuple[str, str]] | None
    """The ID and the peer URL of each member that it lists; None = it does not respond."""
    reading: Reading | None
    """None = it does not serve."""


class View(NamedTuple):
    members: dict[int, Member]
    writes: int
    """The number of writes that were acknowledged before the first read."""

    @property
    def running(self) -> set[int]:
        return {n for n, member in self.members.items() if member.pid}

    @property
    def readings(self) -> dict[int, Reading]:
        return {n: member.reading for n, member in self.members.items() if member.reading}

    @property
    def is_whole(self) -> bool:
        return len(self.readings) == len(self.members)


def named(members: set[int]) -> str:
    return ", ".join(f"m{n}" for n in sorted(members))


class Truth:
    def __init__(self, machines: Machines, client: Client) -> None:
        self.machines, self.client, self.setup = machines, client, machines.setup
        self._expendable: dict[str, int] = {}
        """For a cluster ID, the first of its writes that a successor may lack."""
        self.straggler: int | None = None
        """A member that has missed the end of an operation. It need not be listed, or serve."""

    def allow_loss(self, since: View) -> None:
        """A recovery or a restore may give up the later writes of that cluster."""
        cluster_id = next(iter(since.readings.values())).cluster_id
        self._expendable[cluster_id] = since.writes

    def look(self) -> View:
        writes, members = len(self.client.writes), self.setup.members
        facts = self._inspect_machines()
        running = [n for n in members if facts[n][0]]
        with ThreadPoolExecutor() as pool:
            responses = dict(zip(running, pool.map(self._ask, running), strict=True))
        return View(
            {n: Member(*facts[n], *responses.get(n, (None, None))) for n in members}, writes
        )

    def settle(self) -> View:
        """Wait until the running members are one cluster, which serves if they are a quorum.

        Raises:
            Violation: that does not happen, or data is lost.
        """
        for pause_s in pauses(self.machines.shell.timeout_s):
            view = self.look()
            if damage := [*self._second_clusters(view), *self._wrong_data(view)]:
                raise Violation("\n".join(damage))
            if not (disorder := self._disorder(view)):
                return view
            time.sleep(pause_s)
        raise Violation(disorder)

    def _inspect_machines(self) -> dict[int, tuple[int | None, tuple[str, ...]]]:
        machines, lines = self.machines, []
        for n in self.setup.members:
            data = machines.data_dir(n)
            listing = f"stat -c %n:%i {data}/* {data}/member/* {machines.wal_dir(n)}"
            line = f"echo {n} 0$({machines.print_pid(n)}) $({listing} 2> /dev/null)"
            lines.append(f"{machines.on(n, line)} 2> /dev/null || echo {n} 0")
        rows = map(str.split, machines.shell.query("; ".join(lines)).output.splitlines())
        return {int(n): (int(pid) or None, tuple(files)) for n, pid, *files in rows}

    def _ask(self, n: int) -> tuple[frozenset[tuple[str, str]] | None, Reading | None]:
        listed = self.client.call(n, "cluster/member/list")
        if listed is None:
            return None, None
        peers = frozenset((each["ID"], each["peerURLs"][0]) for each in listed.get("members", ()))
        return peers, self.client.read(n)

    def _second_clusters(self, view: View) -> list[str]:
        found = [
            f"a second cluster exists: m{n} serves, and lists only itself"
            for n in view.readings
            if len(view.members[n].peers) == 1
        ]
        if not found and len({each.cluster_id for each in view.readings.values()}) > 1:
            ids = {f"m{n}": each.cluster_id for n, each in view.readings.items()}
            found.append(f"a second cluster exists: the cluster IDs are {ids}")
        return found

    def _wrong_data(self, view: View) -> list[str]:
        found = []
        blind = {n for n, each in view.readings.items() if FIRST_KEY not in each.keys}
        if blind := blind | self.client.wrong_readers:
            found.append(f"wrong reads: {named(blind)} did not find {FIRST_KEY}")
        for n, reading in view.readings.items():
            if lost := self._lost_writes(reading, view.writes):
                found.append(
                    f"acknowledged writes are lost: m{n} lacks {len(lost)} of {view.writes}, "
                    f"such as {lost[0].key}, which m{lost[0].member} has acknowledged"
                )
        revision = min((each.revision for each in view.readings.values()), default=0)
        contents = {
            frozenset(pair for pair in each.keys.items() if pair[1] <= revision)
            for each in view.readings.values()
        }
        if len(contents) > 1 and not found:
            found.append(f"the members have different keys at revision {revision}")
        return found

    def _lost_writes(self, reading: Reading, count: int) -> list[Write]:
        def is_given_up(place: int, write: Write) -> bool:
            first = self._expendable.get(write.cluster_id, count)
            return place >= first and write.cluster_id != reading.cluster_id

        return [
            write
            for place, write in enumerate(self.client.writes[:count])
            if write.key not in reading.keys and not is_given_up(place, write)
        ]

    def _disorder(self, view: View) -> str | None:
        """A fault that may pass, as during an election."""
        expected = {*view.members} - {self.straggler}
        urls = {*map(self.machines.peer_url, expected)}
        optional = {*map(self.machines.peer_url, view.members)} - urls
        lists = {n: peers for n in expected if (peers := view.members[n].peers) is not None}
        for n, peers in lists.items():
            if (listed := {url for _, url in peers}) - optional != urls:
                return f"m{n} lists other members than the target file: {', '.join(sorted(listed))}"
        if len({*lists.values()}) > 1:
            return f"a second cluster exists: {named({*lists})} do not all list the same IDs"
        running = view.running & expected
        if (idle := running - {*view.readings}) and len(running) >= self.setup.quorum:
            return f"a quorum runs, but {named(idle)} cannot serve"
        return None
