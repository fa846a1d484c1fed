"""Inspects one member on its machine. It changes nothing there."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from conclave.cluster.drivers.last_seen import LastSeen, Seen
from conclave.cluster.drivers.machines.control import Control
from conclave.cluster.drivers.machines.findings import Findings
from conclave.cluster.drivers.machines.probe import Answers, guard, probe
from conclave.cluster.drivers.machines.setup import setup_of
from conclave.cluster.engine.external.engine import ExternalEngine
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.model.errors import BadRequest, ClusterError
from conclave.cluster.model.hints import Hint, again
from conclave.cluster.settings.config import ClusterPaths

PROBES_MAX: Final = 5
"""A launch names a configuration file, and that names the other paths. One probe is enough while
they stay the same."""


class Inspector:
    """The attributes are those of the last inspection."""

    def __init__(self, control: Control, last_seen: LastSeen) -> None:
        self.control = control
        self._last_seen = last_seen
        self._place = f"{control.machine.via} {control.machine.data_dir}"
        self._questions = setup_of(control.machine, Answers(), None, None).questions
        self.guard = ""
        """As `probe.guard`, with sudo if that is needed."""
        self.new_owner: str | None = None

    async def inspect(
        self, ids: tuple[int, int] | None, *, serves: bool, with_release: bool
    ) -> Inspection:
        """Also remember where the store is, if the member `serves` as a part of the cluster.

        Args:
            ids: the cluster ID and the member ID that its store should have.
        """
        name, machine = self.control.name, self.control.machine
        seen, asked = self._last_seen.get(name, self._place), self._questions
        for _ in range(PROBES_MAX):
            try:
                text = probe(machine, asked, with_release=with_release)
                answers = Answers(await self.control.ask(text))
            except ClusterError as error:
                return Inspection(error=error)
            setup = setup_of(machine, answers, seen, ids)
            if setup.questions == asked:
                break
            asked = self._questions = setup.questions
        else:
            text = f"cannot act on {name}: its configuration keeps changing"
            return Inspection(error=ClusterError(text, hint=again()))
        findings = Findings(name, answers, setup, seen, self.control.hint, serves=serves)
        found, test = findings.inspection(ids), guard(machine, asked, answers)
        self.guard, self.new_owner = test and machine.command(test), findings.new_owner
        if remembered := findings.to_remember(self._place):
            self._last_seen.note(name, remembered)
        return found

    def note_apart(self, member_id: int) -> None:
        """The member runs as a cluster of its own, so it must not start with this store again."""
        self._note(apart_id=member_id)

    def note_absent(self, member_id: int) -> None:
        """The others have gone back without the member, so its store no longer fits theirs."""
        self._note(absent_id=member_id)

    def _note(self, **marks: int) -> None:
        name = self.control.name
        seen = self._last_seen.get(name, self._place) or Seen(place=self._place)
        self._last_seen.note(name, msgspec.structs.replace(seen, **marks))


class Inspectors:
    """The inspectors of one cluster. `hint` is for a mistake in the target file."""

    def __init__(self, engine: ExternalEngine[Any], paths: ClusterPaths, hint: Hint) -> None:
        self._engine = engine
        self._paths = paths
        self._hint = hint
        self._last_seen = LastSeen(paths.last_seen)
        self._by_name: dict[str, Inspector] = {}
        engine.guard_of = lambda name: self.of(name).guard

    def of(self, name: str) -> Inspector:
        """Raises `BadRequest` if the target file does not have that member."""
        if (machine := self._engine.machine(name)) is None:
            raise BadRequest(f"cannot act on {name}: it has no commands", hint=self._hint)
        if name not in self._by_name:
            log, password = self._paths.log(name), self._engine.password
            control = Control(name, machine, log, password, self._hint)
            self._by_name[name] = Inspector(control, self._last_seen)
        return self._by_name[name]
