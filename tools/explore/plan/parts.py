"""Reads a file whose services include `conclave kube exec` as one with the key `kubernetes`.

A search starts its control plane once. So the parts are not among the services of its runs.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from msgspec.structs import replace

from conclave.tools.drill.errors import BadDrill
from conclave.tools.drill.plan.drill import Drill, KubernetesPlan
from conclave.tools.drill.plan.service import part_of
from conclave.tools.kube.control_plane.part import APISERVER, FAKE_NODES


def without_parts(drill: Drill) -> Drill:
    """Return a drill without the parts, and with the API server's flags and the number of nodes.

    Raises:
        BadDrill: the command of a part cannot be read.
    """
    parts = {name: plan for name, plan in drill.services.items() if part_of(plan)}
    if not parts:
        return drill
    try:
        words = {part_of(plan): shlex.split(plan.run) for plan in parts.values()}
        server, usual = words.get(APISERVER.name, []), drill.kubernetes or KubernetesPlan()
        kubernetes = KubernetesPlan(
            nodes=int(_option(words.get(FAKE_NODES, []), "--nodes") or usual.nodes),
            flags=(*usual.flags, *(server[server.index("--") + 1 :] if "--" in server else ())),
            bin=_option(server, "--bin") or usual.bin,
            install=usual.install,
        )
    except ValueError as error:
        raise BadDrill(
            f"cannot parse 'run' of the services {', '.join(parts)}: {error}",
            hint="replace these services with 'kubernetes: true'",
            data={"key": "services"},
        ) from error
    services = {
        name: replace(plan, depends_on=tuple(it for it in plan.depends_on if it not in parts))
        for name, plan in drill.services.items()
        if name not in parts
    }
    return replace(drill, services=services, kubernetes=kubernetes)


def _option(words: Sequence[str], name: str) -> str:
    apart = [each for word in words for each in word.split("=", 1)]
    return "".join(apart[apart.index(name) + 1 :][:1]) if name in apart else ""
