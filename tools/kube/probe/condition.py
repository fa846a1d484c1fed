"""The conditions that show that an operator has handled a change: a field, or a command."""

from __future__ import annotations

import os
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Final, Protocol

from conclave.cluster.model.service_settings.settings import Check
from conclave.cluster.probes.check import CheckFailed, CheckTimedOut, ask
from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.errors import BadProbe, Refused, Unavailable
from conclave.tools.kube.probe.field import Field, contains, shown, text_of
from conclave.tools.settings.shell_command import shell_command

COMMAND_MS: Final = 10_000.0
"""Time limit of one run of a command."""
OTHER_WAIT: Final = "set --until to a field that only the operator writes"


@dataclass(frozen=True, slots=True)
class Change:
    """One change of the probe."""

    value: Any
    generation: int
    """The object's generation after the change."""


class Condition(Protocol):
    """Holds when the operator has handled a change."""

    def describe(self, change: Change) -> str:
        """Return the words that follow "until"."""

    async def missing(self, change: Change) -> str:
        """Return what was seen instead; "" = the condition holds.

        Raises:
            KubeError: it is unknown whether the condition holds.
        """

    def prove(self, change: Change, field: Field, response: Document) -> None:
        """Check the response to the write of `field`, which the operator cannot have seen yet.

        Raises:
            BadProbe: the condition cannot show that the operator handles this change.
        """


class FieldCondition:
    """A field has the new value, or the new generation if its name ends with `generation`."""

    def __init__(self, client: KubeClient, path: str, field: Field) -> None:
        self._client = client
        self._path = path
        self._field = field
        self._of_generation = field.steps[-1].lower().endswith("generation")
        self._found: Document = {}

    def describe(self, change: Change) -> str:
        if self._of_generation:
            return f"{self._field} of {self._path} reaches {change.generation}"
        return f"{self._field} of {self._path} contains {text_of(change.value)}"

    async def missing(self, change: Change) -> str:
        try:
            self._found = await self._client.get(self._path)
        except Refused as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return "the object does not exist"
        if self._holds(change, self._found):
            return ""
        value = self._field.read(self._found)
        if value is None and self._of_generation:
            return (
                "the field is not set. Many operators never set it: if yours is running, "
                "wait for something else with --until or --until-command"
            )
        return f"the field is {shown(value)}"

    def prove(self, change: Change, field: Field, response: Document) -> None:
        metadata = response["metadata"]
        if self._of_generation and metadata.get("generation", 0) < change.generation:
            cause = (
                "Changes to labels, annotations and status usually do not increment the generation"
                if "generation" in metadata
                else "This kind of object has no generation"
            )
            raise BadProbe(
                f"changing {field} did not increment metadata.generation, so {self._field} cannot "
                f"show whether the operator reacted. {cause}",
                hint="choose a --field under spec, or set --until to a field that the operator "
                "copies the value to",
            )
        # Paths such as NAME/scale lead to the same object.
        same = self._found.get("metadata", {}).get("uid") == metadata.get("uid")
        if same and self._holds(change, response):
            raise BadProbe(
                f"{self._field} changes together with {field}, so it cannot show whether the "
                "operator reacted",
                hint=OTHER_WAIT,
            )

    def _holds(self, change: Change, thing: Document) -> bool:
        value = self._field.read(thing)
        if self._of_generation:
            return text_of(value).isdecimal() and int(value) >= change.generation
        return contains(value, change.value)


class CommandCondition:
    """A shell command exits with code 0. The variable VALUE has the new value, so that the value
    never becomes code."""

    def __init__(self, command: str) -> None:
        self._check = Check(command=shell_command(command), timeout_ms=COMMAND_MS)
        self._command = command

    def describe(self, change: Change) -> str:
        return f"`{self._command}` succeeds with VALUE={text_of(change.value)}"

    async def missing(self, change: Change) -> str:
        try:
            await ask(self._check, 0, ".", lambda: {**os.environ, "VALUE": text_of(change.value)})
        except CheckTimedOut as error:
            raise Unavailable(f"--until-command must not block: {error}") from error
        except CheckFailed as error:
            return str(error)
        return ""

    def prove(self, change: Change, field: Field, response: Document) -> None:
        """The response does not tell what a command reads."""
