"""Decides what a drill may do to the history of a cluster, and to its data.

A *lasting* cluster outlives the run: the user's running cluster, or a target. Any other cluster is
one that a drill, `conclave run` or a test has started for itself.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from conclave.cluster.directories.known_clusters import describe, is_temporary
from conclave.cluster.model.document import StatusDocument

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

    @classmethod
    def of(cls, options: Mapping[str, Any]) -> Consent:
        """Return the consent in the options of a command, which may lack some of them."""
        return cls(*(bool(options.get(name)) for name in cls._fields))

    def on(self, status: StatusDocument) -> Consent:
        """Add what needs no option on this cluster."""
        return self if is_lasting(status) else self._replace(allow_compaction=True)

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


def is_lasting(status: StatusDocument) -> bool:
    """Return whether a cluster outlives the run. Of a target, only the supervisor is temporary."""
    return "target" in status or not is_temporary(describe(status["cluster"]))
