"""All properties by name, in the order of their runs: the few short ones come first.

A new property needs its module, a row here, and its name in `PropertyName`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from conclave.tools.explore.properties.alive import Alive
from conclave.tools.explore.properties.cleanup import Cleanup
from conclave.tools.explore.properties.property import Property
from conclave.tools.explore.properties.quiet import Quiet
from conclave.tools.explore.properties.repair import Repair
from conclave.tools.explore.properties.updates import Updates

BY_NAME: Final[Mapping[str, Property]] = {
    each.name: each for each in (Alive(), Quiet(), Cleanup(), Repair(), Updates())
}
