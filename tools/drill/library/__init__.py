"""The drills that come with conclave, as YAML files in this folder.

own        the drill files in a user's directory, for `conclave drill ls` and the dashboard
weakness   the ready-made drills for services
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from conclave.cluster.model.hints import command
from conclave.spelling import meant
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.file import load_drill

FOLDER: Final = Path(__file__).parent
NAMES: Final = tuple(sorted(path.stem for path in FOLDER.glob("*.yaml")))


def built_in(name: str) -> Drill:
    """Load one of these drills.

    Raises:
        BadDrill: no drill has that name.
    """
    if name not in NAMES:
        near = meant(name, NAMES)
        hint = f"did you mean {near}?" if near else command("drill.ls")
        raise BadDrill(f"drill {name!r} not found", hint=hint)
    return load_drill(FOLDER / f"{name}.yaml")
