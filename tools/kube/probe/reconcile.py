"""The probe of an operator. One round changes an object, and waits until the operator has reacted:

1. Choose a value that the field does not have, and for which the condition does not hold yet.
2. Write the value, and prove that the API server has stored it.
3. Wait until the condition holds.
"""

from __future__ import annotations

import asyncio
import json
import time
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import MERGE, KubeClient
from conclave.tools.kube.errors import BadProbe, KubeError, Refused
from conclave.tools.kube.probe.condition import (
    OTHER_WAIT,
    Change,
    CommandCondition,
    Condition,
    FieldCondition,
)
from conclave.tools.kube.probe.field import Field, shown, text_of
from conclave.tools.kube.probe.objects import DEPLOYMENT, DEPLOYMENTS
from conclave.tools.kube.probe.stored import prove_stored

POLL_S: Final = 0.05
"""Time between two checks of the condition."""
QUIET_S: Final = 1.0
"""A longer wait is logged, and again at most this often when the probe sees something else."""
INVALID: Final = (HTTPStatus.BAD_REQUEST, HTTPStatus.UNPROCESSABLE_ENTITY)
PATH_HINT: Final = "use the form /apis/GROUP/VERSION/namespaces/NAMESPACE/PLURAL/NAME"
STRINGS: Final = ("metadata", "data")
"""Labels, annotations and the entries of config maps are always strings."""


@dataclass(frozen=True, slots=True)
class Asked:
    """The change that the probe makes, and the condition that it waits for."""

    path: str = f"{DEPLOYMENTS}/{DEPLOYMENT}"
    field: str = "spec.replicas"
    values: tuple[str, ...] = ("1", "2")
    """The field gets these in turns."""
    until: str = "status.observedGeneration"
    until_path: str = ""
    """The object that has the field `until`; "" = the changed object."""
    until_command: str = ""
    """Replaces `until`."""


class Reconcile:
    """Runs rounds, one at a time.

    Raises:
        BadProbe: a path is not valid, or there are too few values.
    """

    def __init__(self, client: KubeClient, asked: Asked) -> None:
        if len({*asked.values} - {""}) < max(2, len(asked.values)):
            raise BadProbe(
                "the probe requires at least two distinct, non-empty values",
                hint="--value 3 --value 5",
            )
        for path in filter(None, (asked.path, asked.until_path)):
            if not path.startswith("/"):
                raise BadProbe(f"{path!r} is not a valid object path", hint=PATH_HINT)
        self._client = client
        self._asked = asked
        self._field = Field.parse(asked.field)
        self._condition: Condition = (
            CommandCondition(asked.until_command)
            if asked.until_command
            else FieldCondition(client, asked.until_path or asked.path, Field.parse(asked.until))
        )
        self._rounds = 0
        self._logged = ""
        self._quiet_until_s = 0.0

    async def change_and_wait(self) -> None:
        """Run one round. The first call runs two, so that a condition that holds only once does not
        make the probe ready.

        Raises:
            BadProbe: the round shows nothing about the operator.
            KubeError: a request failed.
        """
        while True:
            self._logged, self._quiet_until_s = "", time.monotonic() + QUIET_S
            await self._wait(await self._write(*await self._choose()))
            self._rounds += 1
            if self._rounds > 1:
                return

    async def _choose(self) -> tuple[Document, Change]:
        """Return the object, and a change that the condition does not show yet."""
        while True:
            thing = await self._request("GET")
            stored, generation = self._field.read(thing), thing["metadata"].get("generation", 0)
            changes = [
                Change(self._typed(each, stored), generation + 1) for each in self._asked.values
            ]
            for change in changes:
                if change.value != stored and await self._condition.missing(change):
                    return thing, change
            # The other values are left over, unless the condition holds for every value.
            current = next((each for each in changes if each.value == stored), None)
            if current is None or not (seen := await self._condition.missing(current)):
                raise BadProbe(
                    f"the condition is already true for every value before {self._field} changes: "
                    f"{self._condition.describe(changes[0])}",
                    hint="make the command compare against $VALUE"
                    if self._asked.until_command
                    else f"{OTHER_WAIT}, or set --value to values that the --until field does not "
                    "already contain",
                )
            self._log(current, seen)
            await asyncio.sleep(POLL_S)

    def _typed(self, text: str, stored: Any) -> Any:
        """Return a value as a string if the field is one, and otherwise as JSON if possible."""
        try:
            value = json.loads(text)
        except ValueError:
            return text
        is_string = isinstance(stored, str) or self._field.steps[0] in STRINGS
        return text if is_string and not isinstance(value, str) else value

    async def _write(self, thing: Document, change: Change) -> Change:
        """Store a change. Returns it with the generation that it has got."""
        path, field = self._asked.path, self._field
        try:
            response = await self._request("PATCH", field.patch(thing, change.value))
        except Refused as error:
            if error.status not in INVALID:
                raise
            raise BadProbe(
                f"the API server rejected {field} = {shown(change.value)} in {path}: {error}",
                hint="specify two valid values with --value, or choose another --field",
            ) from error
        prove_stored(path, field, change.value, response)
        self._condition.prove(change, field, response)
        return Change(change.value, response["metadata"].get("generation", 0))

    async def _wait(self, change: Change) -> None:
        while True:
            try:
                seen = await self._condition.missing(change)
            except KubeError as error:
                seen = str(error)
            if not seen:
                return
            self._log(change, seen)
            await asyncio.sleep(POLL_S)

    def _log(self, change: Change, seen: str) -> None:
        """Say what the probe waits for. A drill shows the end of the log after a timeout."""
        text = (
            f"{self._field} is {text_of(change.value)}; "
            f"waiting until {self._condition.describe(change)}\nlast seen: {seen}"
        )
        if text != self._logged and time.monotonic() >= self._quiet_until_s:
            print(text, flush=True)
            self._logged, self._quiet_until_s = text, time.monotonic() + QUIET_S

    async def _request(self, method: str, patch: Document | None = None) -> Document:
        path = self._asked.path
        try:
            thing = await self._client.request(method, path, patch, MERGE)
        except Refused as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            advice = (
                "create the object in the drill's `setup`: the steps only start once this probe "
                "is ready"
            )
            raise KubeError(f"{path} does not exist; {advice}") from error
        if "items" in thing and thing.get("kind", "").endswith("List"):
            raise BadProbe(
                f"{path} is a list, but the probe requires a single object", hint=PATH_HINT
            )
        return {"metadata": {}} | thing
