"""Decides whether a drill may lose a cluster's data, compact its history, and report its values.

A *lasting* cluster outlives the run: the user's running cluster, or a target. Any other cluster is
one that a drill, `conclave run` or a test has started for itself.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.directories.known_clusters import describe, is_temporary
from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.settings.config import load

if TYPE_CHECKING:
    from conclave.tools.scenario.plan.drill import Drill


class Lack(NamedTuple):
    """What a drill does without consent, and the options that give it."""

    deed: str
    options: str


class Consent(NamedTuple):
    """What the user allows a drill. Each field has the name of its option."""

    allow_data_loss: bool = False
    allow_compaction: bool = False
    show_values: bool = False

    @classmethod
    def of(cls, options: Mapping[str, Any]) -> Consent:
        """Return the consent in the options of a command, which may lack some of them."""
        return cls(*(bool(options.get(name)) for name in cls._fields))

    def on(self, status: StatusDocument) -> Consent:
        """Return the consent on a cluster. Only a lasting one has a history to protect."""
        return self if is_lasting(status) else self._replace(allow_compaction=True)

    def shows_values(self, client: ClusterClient, own_restores: int = 0) -> bool:
        """Return whether a report may have a cluster's values. A temporary cluster has real data
        too, if it was started or restored from a snapshot file.

        Args:
            own_restores: how often the drill has restored a snapshot that it had taken itself.
        """
        if self.show_values:
            return True
        if is_lasting(status := client.status()):
            return False
        stored = load(Path(status["directory"], "cluster.json"))
        restores = [
            event
            for event in client.events()
            if event["type"] == "cluster.restored" and event["name"] == "restore"
        ]
        return stored is not None and not stored[0].seed_path and len(restores) <= own_restores

    def lack_for(self, drill: Drill) -> Lack | None:
        """Return what the steps of a drill would do without consent; None = nothing."""
        # Imported here: `conclave run` loads this module, and most runs have no drill.
        from conclave.tools.scenario.plan.data_loss import compacts, has_data_loss

        lacks = []
        if has_data_loss(drill) and not self.allow_data_loss:
            lacks.append(Lack("loses data", "--allow-data-loss"))
        if compacts(drill) and not self.allow_compaction:
            lacks.append(Lack("compacts the history", "--allow-compaction"))
        deeds, options = [it.deed for it in lacks], [it.options for it in lacks]
        return Lack(" and ".join(deeds), " ".join(options)) if lacks else None

    def options(self) -> list[str]:
        """Return the options that pass this consent to another command."""
        return [f"--{name.replace('_', '-')}" for name, given in self._asdict().items() if given]


NO_CONSENT: Final = Consent()


def starts_cluster(drill: Drill) -> bool:
    """Return whether a drill without options leaves a lasting cluster alone, and starts its own."""
    lacks_consent = NO_CONSENT.lack_for(drill) is not None
    return drill.cluster is not None or (lacks_consent and brings_services(drill))


def brings_services(drill: Drill) -> bool:
    """Return whether a drill needs no service of the running cluster."""
    return bool(drill.kubernetes) or all(each.added for each in drill.services.values())


def is_lasting(status: StatusDocument) -> bool:
    """Return whether a cluster outlives the run. Of a target, only the supervisor is temporary."""
    return capabilities_of(status).needs_consent or not is_temporary(describe(status["cluster"]))
