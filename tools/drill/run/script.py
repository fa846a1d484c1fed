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

import inspect
import linecache
import os
import runpy
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from hashlib import file_digest
from pathlib import Path
from random import Random
from typing import Any

import msgspec

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.permission import COMPACTION_HINT
from conclave.cluster.methods.method import parse_params
from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.errors import BadRequest, ClusterError, Unsafe
from conclave.cluster.model.recovery import Recovery
from conclave.tools.api.cluster import Cluster
from conclave.tools.drill.plan.source import (
    HINT,
    declared_faults,
    drill_of,
    not_python,
)
from conclave.tools.drill.probe import Probe
from conclave.tools.drill.report.document import ScriptFile
from conclave.tools.scenario.errors import BadDrill, add_position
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
from conclave.tools.terminal.signals import Terminated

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
        if inspect.iscoroutinefunction(act) or inspect.isgeneratorfunction(act):
            raise BadDrill(
                f"@drill of {act.__name__}: a call would not run the function",
                hint="write it without 'async' and 'yield'",
            )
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
        with _without_exit():
            names = runpy.run_path(str(path))
    except Exception as error:  # the user's program may raise anything
        if not (line := _last_line(error, str(path))):
            raise _unreadable(path, error) from error
        hint = error.advice if isinstance(error, ClusterError) else ""
        mistake = BadDrill(_describe(error, str(path), line), hint=hint)
        add_position(mistake, path.name, line)
        raise mistake from error
    scripts = [each for each in names.values() if isinstance(each, Script)]
    if len(scripts) != 1:
        text = f"{path} must define exactly one drill, found {len(scripts)}"
        raise BadDrill(text, hint=HINT)
    return msgspec.structs.replace(scripts[0], file=script_file(path))


def _unreadable(path: Path, error: Exception) -> BadDrill:
    """Return the error of a file of which no line was executed."""
    if isinstance(error, OSError):
        return BadDrill(f"cannot read {path}: {error}")
    return not_python(path.read_bytes(), path, error)


class ScriptExit(Exception):
    """A drill has raised an exception that is meant to end its process, as `sys.exit` does."""


@contextmanager
def _without_exit() -> Iterator[None]:
    """Keep the user's code from choosing the command's exit code."""
    try:
        yield
    except (Exception, KeyboardInterrupt, Terminated):
        raise
    except BaseException as error:
        raise ScriptExit(repr(error)).with_traceback(error.__traceback__) from error


def explain_error(error: Exception, act: Act) -> str:
    """Return an exception of a drill's function, with its file and line."""
    code = inspect.unwrap(act).__code__
    # A function with the wrong parameters has not begun.
    line = _last_line(error, code.co_filename) or code.co_firstlineno
    return f"{Path(code.co_filename).name}:{line}: {_describe(error, code.co_filename, line)}"


def _last_line(error: Exception, file: str) -> int:
    """Return the innermost line of a file in the traceback; 0 = it has none."""
    frames = traceback.walk_tb(error.__traceback__)
    return [0, *(line for frame, line in frames if frame.f_code.co_filename == file)][-1]


def _describe(error: Exception, file: str, line: int) -> str:
    if isinstance(error, ClusterError | ScriptExit):
        return str(error)
    text = str(error) or linecache.getline(file, line).strip()
    return f"{type(error).__name__}: {text}"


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
            is_shared = capabilities_of(self.status()).needs_consent
            hint = "a target does not allow that" if is_shared else CONSENT_HINT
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
                Recover(), partial(self._performer.data.execute, Recover()), self.status()
            )
            return {key: done[key] for key in Recovery.__annotations__}
        # The command `restore` is for saved states, unlike the step.
        if kind is None or not issubclass(kind, Command) or issubclass(kind, DataStep):
            return super().call(method, deadline_ms=deadline_ms, **params)
        self._performer.proceed()
        given = {name: value for name, value in params.items() if value is not None}
        step, status = parse_params(method, given, kind), self.status()
        if has_choices(step):
            step = resolve_choices(step, candidates(status), self._random)
            given |= {name: getattr(step, name) for name in SELECTORS if name in given}
        sent = step.params(self._performer.lifetime_ms) | given
        send = partial(super().call, method, deadline_ms=deadline_ms, **sent)
        return self._performer.record(step, send, status)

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
    with _without_exit():
        script.act(cluster, probe)
