"""Builds the handlers of the methods, topic by topic. Each registers itself with the dispatcher.

The methods for the whole cluster need the status and the shutdown, so `life` adds them.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from random import SystemRandom

from conclave.cluster.backups.commands import SnapshotCommands
from conclave.cluster.backups.schedule.change_recording import ChangeRecording
from conclave.cluster.backups.schedule.schedule import BackupSchedule
from conclave.cluster.daemon.core import Core
from conclave.cluster.keys.commands import KeyCommands
from conclave.cluster.management.actions import Actions
from conclave.cluster.management.diagnosis_commands import DiagnosisCommands
from conclave.cluster.management.fault_commands import FaultCommands
from conclave.cluster.management.service_commands import ServiceCommands
from conclave.cluster.management.trace_commands import TraceCommands
from conclave.cluster.members.changes.commands import MemberCommands
from conclave.cluster.members.changes.controller import Controller
from conclave.cluster.members.commands import Commands
from conclave.cluster.members.defrag import Defragmentation
from conclave.cluster.members.maintenance import Maintenance
from conclave.cluster.members.process_commands import ProcessCommands
from conclave.cluster.members.reconfiguration import Reconfiguration
from conclave.cluster.members.transfers import Transfers
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.operations.access import Access as JobAccess
from conclave.cluster.operations.caller import caller_interrupts, caller_login
from conclave.cluster.operations.reconciliation import Reconciliation
from conclave.cluster.operations.turns import Turns
from conclave.cluster.operations.worker import Worker
from conclave.cluster.repair.repairs import Repairs
from conclave.cluster.stores.alarm_commands import AlarmCommands
from conclave.cluster.stores.commands import RecoveryCommands
from conclave.cluster.stores.replacement import Replacement
from conclave.cluster.stores.saved_states import SavedStates
from conclave.cluster.stores.seeding import Seeding
from conclave.cluster.supervisor.health_monitor import Concerns
from conclave.cluster.supervisor.health_warnings import Certificate
from conclave.cluster.times.recorder import RevisionRecorder


class Handlers:
    """The handlers of one cluster. Those that the status or a background task needs are fields.

    Args:
        status: returns the status document.
    """

    def __init__(
        self,
        core: Core,
        status: Callable[[], StatusDocument],
    ) -> None:
        self._core = core
        self._status = status
        supervisor, requests, engine = core.supervisor, core.requests, core.engine
        config, paths, turns = core.config, core.paths, Turns()
        self.commands = commands = Commands(
            supervisor, core.services, SystemRandom(), core.drive.gate, engine
        )

        # Nodes, faults and services.
        maintenance = Maintenance(commands, turns)
        transfers = Transfers(commands, maintenance, requests.move_leader, self._note_transfer)
        ProcessCommands(commands, core, transfers, maintenance)
        self.actions = Actions(commands, FaultCommands(commands))
        ServiceCommands(commands)
        TraceCommands(commands)
        self.diagnosis = DiagnosisCommands(commands, paths, status, core.access, core.comparer)

        # Members.
        controller = Controller(supervisor, core.drive.steps, paths, requests, transfers)
        self.member_commands = MemberCommands(
            commands,
            core.registry,
            requests,
            controller,
            Defragmentation(commands, requests, transfers, maintenance),
            turns,
            core.comparer,
        )
        core.drive.register(commands, self.member_commands)

        # Stores, backups and keys.
        replacement = Replacement(commands, core.drive.placement, paths, turns)
        worker = Worker(core.forker.fork, paths.supervisor_log, self._job_access, caller_interrupts)
        SavedStates(commands, core.registry, replacement, requests)
        self.revisions = revisions = RevisionRecorder(
            supervisor, paths, lambda: core.registry.identity.cluster_id
        )
        changes = ChangeRecording(
            supervisor, paths.data, worker, engine.await_login, status, revisions
        )
        self.backups = backups = BackupSchedule(
            supervisor, paths, worker, engine.await_login, changes, core.comparer
        )
        RecoveryCommands(commands, replacement, worker, backups)
        SnapshotCommands(commands, worker, backups)
        AlarmCommands(commands, worker, status)
        self.keys = KeyCommands(commands, worker, self.revisions, backups)
        self.seeding = Seeding(config, replacement, worker, core.events)

        # Settings, unfinished operations and repairs.
        reconfiguration = Reconfiguration(
            commands, core.registry, paths, requests, transfers, turns, backups.try_rights
        )
        self.reconciliation = Reconciliation(turns, [replacement, controller, reconfiguration])
        self.repairs = Repairs(
            commands,
            paths,
            turns,
            self.diagnosis,
            backups,
            core.comparer,
            core.access,
            self._job_access,
        )

    def concerns(self) -> Concerns:
        """The facts for the health that the supervisor's table does not have."""
        core = self._core
        check, now_s = core.certificates, time.time()
        expiring = check.expiries.expiring(core.config, now_s) if check else []
        return Concerns(
            unfinished=self._unfinished,
            access=check.reasons(now_s) if check else [],
            backups=self.backups.document(),
            unmanaged={each: core.engine.can_repair(each) for each in core.supervisor.nodes.names},
            warnings=self.repairs.warnings(),
            certificates=[Certificate(*each) for each in expiring],
        )

    def _unfinished(self) -> dict[str, str]:
        name = self.commands.supervisor.config.name
        return {each.text: str(each.hint.on(name)) for each in self.reconciliation.unfinished()}

    def _note_transfer(self) -> None:
        core = self._core
        self.diagnosis.note_transfer()
        self.repairs.note_transfer()
        core.outages.take_transfer(core.events.now_ms(), core.supervisor.readiness.leadership.term)

    def _job_access(self) -> JobAccess:
        """How a job of the running command reaches the members."""
        core = self._core
        own_login = core.requests.kept_login or core.engine.login()
        return JobAccess(self._status(), core.token(), caller_login(), own_login)
