"""Drills in Python, for what YAML cannot express.

    from conclave import drill

    @drill(title="Two faults at once", seed=42, budget={"unavailable_max": "4s"})
    def double_failure(cluster, load):
        cluster.client.partition([["minority"]], for_ms=3_000)
        cluster.leader.kill()
        cluster.wait_leader(timeout=10)
        assert load.live().acked_per_s > 100

The function receives the cluster (`conclave.Cluster`) and the running load (`Probe`). The arguments
of the decorator are the keys of a drill file. Its faults are recorded, so that the drill is judged,
reported and replayed like one in YAML.
"""

from __future__ import annotations

import os
import runpy
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from hashlib import file_digest
from pathlib import Path
from random import Random
from typing import Any

import msgspec

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.permission import COMPACTION_HINT
from conclave.cluster.model.errors import BadRequest, Unsafe
from conclave.cluster.model.params import parse_params
from conclave.cluster.model.recovery import Recovery
from conclave.tools.api.cluster import Cluster
from conclave.tools.drill.plan.source import (
    HINT,
    check_encoding,
    declared_faults,
    drill_of,
    not_python,
)
from conclave.tools.drill.probe import Probe
from conclave.tools.drill.report.document import ScriptFile
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.data_loss import CONSENT_HINT
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.step import STEP_TYPES, Command, DataStep, Recover
from conclave.tools.scenario.run.consent import NO_CONSENT, Consent
from conclave.tools.scenario.run.perform import Performer
from conclave.tools.scenario.run.selectors import (
    SELECTORS,
    candidates,
    has_choices,
    resolve_choices,
)

Act = Callable[[Cluster, Probe], None]


class Script(Drill, frozen=True, kw_only=True):
    """A drill whose steps are a function."""

    act: Act
    faults: tuple[str, ...] | None = None
    """The faults that it may use on a target, such as `kill`; None = all that the target allows."""
    file: ScriptFile | None = None
    consent: Consent = NO_CONSENT
    """As for `run_drill`, which sets it."""


def drill(**keys: Any) -> Callable[[Act], Script]:
    """Turn a function into a drill. The arguments are the keys of a drill file, without `steps`.
    `faults` names the faults that it may use on a target, such as `["kill", "pause"]`.

    Raises:
        BadDrill: an argument is invalid.
    """

    def decorate(act: Act) -> Script:
        plain = drill_of(act.__name__, act.__doc__ or "", keys)
        faults = declared_faults(act.__name__, keys)
        script = Script(**msgspec.structs.asdict(plain), act=act)
        return msgspec.structs.replace(script, faults=faults)

    return decorate


def load_script(path: Path) -> Script:
    """Load the drill in a Python file.

    Raises:
        BadDrill: the file cannot be run, or does not define exactly one drill.
    """
    try:
        scripts = [each for each in runpy.run_path(str(path)).values() if isinstance(each, Script)]
    except BadDrill:
        raise
    except SyntaxError as error:
        raise not_python(path.read_bytes(), path, error) from error
    except OSError as error:
        raise BadDrill(f"cannot read {path}: {error}") from error
    except Exception as error:  # the user's program may raise anything
        if isinstance(error, ValueError):  # older Pythons raise it for null bytes
            check_encoding(path.read_bytes(), path)
        raise BadDrill(f"cannot run {path}: {type(error).__name__}: {error}") from error
    if len(scripts) != 1:
        text = f"{path} must define exactly one drill, found {len(scripts)}"
        raise BadDrill(text, hint=HINT)
    return msgspec.structs.replace(scripts[0], file=script_file(path))


def script_file(path: Path) -> ScriptFile | None:
    """Identify a file for a report; None = it cannot be read again, or its name is not UTF-8."""
    with suppress(OSError, ValueError):
        name = os.fsencode(path.absolute()).decode()
        if path.is_file():
            with path.open("rb") as file:
                return ScriptFile(path=name, sha256=file_digest(file, "sha256").hexdigest())
    return None


class RecordingClient(ClusterClient):
    """A client that records the commands sent through it as steps, with all choices written out."""

    def __init__(
        self,
        name: str,
        performer: Performer,
        random: Random,
        timeout_ms: int | None = None,
        *,
        consent: Consent = NO_CONSENT,
    ) -> None:
        super().__init__(name, timeout_ms=timeout_ms)
        self._performer = performer
        self._random = random
        self._consent = consent

    def call(self, method: str, *, deadline_ms: int = 0, **params: Any) -> dict[str, Any]:
        kind = STEP_TYPES.get(method)
        recovers = kind is Recover and not params.get("dry_run")
        loses_data = recovers or method == "restore" or params.get("lose_disk")
        if loses_data and not self._consent.allow_data_loss:
            hint = "a target does not allow that" if "target" in self.status() else CONSENT_HINT
            raise Unsafe(f"{method} would lose data of {self.name!r}; {hint}")
        if method == "compact":
            return {"revision": self._compact(params.get("revision"))}
        if method == "snapshot.restore" and not params.get("dry_run"):
            raise BadRequest(
                "a drill cannot restore a file, because its checks do not know that data",
                hint="use the steps 'snapshot' and 'restore' of a drill file",
            )
        if recovers:
            self._performer.proceed()
            done = self._performer.record(
                Recover(), partial(self._performer.data.execute, Recover())
            )
            return {key: done[key] for key in Recovery.__annotations__}
        # The command `restore` is for saved states, unlike the step.
        if kind is None or not issubclass(kind, Command) or issubclass(kind, DataStep):
            return super().call(method, deadline_ms=deadline_ms, **params)
        self._performer.proceed()
        given = {name: value for name, value in params.items() if value is not None}
        step = parse_params(method, given, kind)
        if has_choices(step):
            step = resolve_choices(step, candidates(self.status()), self._random)
            given |= {name: getattr(step, name) for name in SELECTORS if name in given}
        sent = step.params(self._performer.lifetime_ms) | given
        send = partial(super().call, method, deadline_ms=deadline_ms, **sent)
        return self._performer.record(step, send)

    def _compact(self, revision: int | None) -> int:
        """Compact as a step does, so that the checks know of it."""
        if not self._consent.allow_compaction:
            raise Unsafe(f"compact would discard the history of {self.name!r}; {COMPACTION_HINT}")
        if revision is not None:
            raise BadRequest("a drill compacts only the latest revision", hint="call compact()")
        return self._performer.compact()


def act_out(script: Script, client: ClusterClient, performer: Performer, probe: Probe) -> None:
    """Call the function of the drill. Its exceptions reach the caller."""
    cluster, random = Cluster(client.name), Random(script.seed)  # noqa: S311
    cluster.client = RecordingClient(
        client.name, performer, random, client.given_timeout_ms, consent=script.consent
    )
    script.act(cluster, probe)
