"""The probe of an operator is answered only when an operator has reacted to a stored change."""

import asyncio
import re
import socket
from contextlib import asynccontextmanager
from copy import deepcopy
from dataclasses import replace

import pytest

from conclave.tools.kube.errors import BadProbe
from conclave.tools.kube.probe import reconcile
from conclave.tools.kube.probe.reconcile import Asked
from conclave.tools.kube.probe.rollout import begin_rollout
from conclave.tools.kube.probe.service import HOST, User, serve
from tests.support.small_api_server import SmallApiServer, merged

SHELF = "/apis/test.example/v1/namespaces/default/shelves/a"
MAP = "/api/v1/namespaces/default/configmaps/a"
ASKED = Asked(SHELF, "spec.size")


class Shelves(SmallApiServer):
    """Has one custom resource. `admit` changes or refuses a patch, like a schema or a webhook."""

    def __init__(self, admit=lambda patch: patch, **parts):
        super().__init__()
        self.admit = admit
        shelf = {"metadata": {"uid": "a", "generation": 1}, "spec": {"size": 3}}
        self.put(SHELF, shelf | deepcopy(parts))

    def _get(self, path, _):
        found = self.objects.get(path.removesuffix("/status"))
        return (200, found) if found else (404, {"message": "there is none"})

    def _patch(self, path, content):
        if (admitted := self.admit(content)) is None:
            return 422, {"message": "must be at least 3"}
        old = self.objects[path]
        new = merged(deepcopy(old), admitted | {"status": old.get("status", {})})
        if new["spec"] != old["spec"] and "generation" in new["metadata"]:
            new["metadata"]["generation"] += 1
        self.put(path, new)
        return 200, new


@asynccontextmanager
async def probing(server, asked):
    async with server.running() as client, asyncio.timeout(60):
        user = User(client, "reconcile", asked)
        task = asyncio.create_task(user.run())
        try:
            yield user, task
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)


def refusal(server, **options):
    """Return the error with which the probe exits when there is no operator."""

    async def run():
        async with probing(server, replace(ASKED, **options)) as (user, task):
            with pytest.raises(BadProbe) as raised:
                await task
            assert not user.record.answered
            return f"{raised.value}; {raised.value.hint}"

    return asyncio.run(run())


@pytest.mark.parametrize(
    ("admit", "field", "words"),
    [
        (lambda _: {}, "spec.width", "spec.width = 1 .* absent.* schema.*kubectl explain"),
        (lambda _: {"spec": {"size": 7}}, "spec.size", "spec.size = 1 .* is 7.* webhook"),
        (lambda _: {}, "spec.size", "did not store spec.size = 1 .* is 3"),
        (lambda _: None, "spec.size", "rejected spec.size = 1 .* at least 3.* --value"),
        (lambda patch: patch, "status.size", "status.size = 1 .* under spec"),
        (
            lambda patch: patch,
            "metadata.labels.size",
            "did not increment metadata.generation.* labels",
        ),
    ],
)
def test_change_that_the_operator_cannot_see_is_refused(admit, field, words):
    server = Shelves(admit, status={"observedGeneration": 1})

    assert re.search(words, refusal(server, field=field))


def test_list_of_objects_is_refused():
    assert "is a list" in refusal(Shelves(kind="ShelfList", items=[]))


def test_name_in_the_form_of_kubectl_is_refused():
    with pytest.raises(BadProbe, match="'shelves/a' is not a valid object path"):
        User(None, "reconcile", Asked("shelves/a"))


def test_object_without_a_generation_is_refused():
    assert "has no generation" in refusal(Shelves(metadata={"uid": "a"}))


@pytest.mark.parametrize(
    "options",
    [
        {"until": "spec.size"},
        {"until": "spec"},
        {"until": "metadata.generation"},
        {"until": "spec.size", "until_path": f"{SHELF}/status"},
    ],
)
def test_wait_for_the_probes_own_change_is_refused(options):
    assert "changes together with" in refusal(Shelves(), **options)


@pytest.mark.parametrize("options", [{}, {"until": "status.text"}, {"until_command": "true"}])
def test_condition_that_always_holds_is_refused(options):
    server = Shelves(status={"observedGeneration": 99, "text": "1 of 2"})

    assert "is already true for every value" in refusal(server, **options)


@pytest.mark.parametrize("values", [("1",), ("1", "1"), ("1", "")])
def test_values_have_to_differ(values):
    with pytest.raises(BadProbe, match="at least two distinct, non-empty values"):
        User(None, "reconcile", replace(ASKED, values=values))


@pytest.mark.parametrize(
    ("size", "options", "words"),
    [
        (3, {}, "observedGeneration of .* reaches 2\nlast seen: .* not set.* --until"),
        (3, {"until": "status.size"}, "status.size of .* contains 2\nlast seen: the field is 1"),
        (2, {"until": "status.size"}, "status.size of .* contains 2\nlast seen: the field is 1"),
        (3, {"until": "data.a", "until_path": MAP}, "last seen: the object does not exist"),
        (3, {"until_command": "echo no >&2; false"}, "VALUE=1\nlast seen: .* exit code 1: no"),
    ],
)
def test_probe_without_an_operator_says_what_it_waits_for(
    size, options, words, capsys, monkeypatch
):
    """The status has a value that is left over from an earlier run."""
    monkeypatch.setattr(reconcile, "QUIET_S", 0.0)
    server = Shelves(spec={"size": size}, status={"size": 1})

    async def run():
        async with probing(server, replace(ASKED, **options)) as (user, _):
            while not (log := capsys.readouterr().out):
                await asyncio.sleep(0.01)
            return log, user.record.answered

    log, answered = asyncio.run(run())

    assert re.search(words, log)
    assert not answered


def handled(server, asked, operate):
    """Return the sizes that an operator has handled until the probe's first answer."""
    sizes = []

    async def operator():
        while True:
            generation = server.objects[SHELF]["metadata"]["generation"]
            await server.until(
                lambda seen=generation: server.objects[SHELF]["metadata"]["generation"] > seen
            )
            sizes.append(server.objects[SHELF]["spec"]["size"])
            operate(server.objects[SHELF])

    async def run():
        operating = asyncio.create_task(operator())
        async with probing(server, asked) as (user, _):
            await user.answered.wait()
            operating.cancel()

    asyncio.run(run())
    return sizes


def test_probe_waits_for_the_generation_in_a_condition():
    def operate(shelf):
        ready = {"type": "Ready", "observedGeneration": shelf["metadata"]["generation"]}
        shelf["status"] = {"conditions": [{"type": "Other"}, ready]}

    asked = replace(ASKED, until="status.conditions[type=Ready].observedGeneration")

    assert handled(Shelves(spec={"size": 1}), asked, operate) == [2, 1]


def test_probe_waits_for_text_in_another_object():
    server = Shelves(spec={"size": "3"})

    def operate(shelf):
        data = {"app.conf": f"size={shelf['spec']['size']}\n"}
        server.put(MAP, {"metadata": {"uid": "map"}, "data": data})

    asked = replace(ASKED, until="data[app.conf]", until_path=MAP)

    assert handled(server, asked, operate) == ["1", "2"]


def test_command_gets_the_value_as_data(tmp_path):
    file, values = tmp_path / "size", ("a b", "'; true; $(true)")
    asked = replace(ASKED, values=values, until_command=f'test "$(cat {file})" = "$VALUE"')

    sizes = handled(Shelves(), asked, lambda shelf: file.write_text(shelf["spec"]["size"]))

    assert sizes == list(values)


class Mutating(SmallApiServer):
    """Removes the labels of new objects, and scales deployments to zero."""

    def _post(self, path, content):
        content["metadata"].pop("labels", None)
        return super()._post(path, merged(content, {"spec": {"replicas": 0}}))


@pytest.mark.parametrize(
    ("start", "field"),
    [
        (lambda client: begin_rollout(client, 2), "spec.replicas"),
        (lambda client: User(client, "create").run(), "metadata.labels.written-by"),
    ],
)
def test_other_probes_refuse_a_change_that_is_not_stored(start, field):
    async def run():
        async with Mutating().running() as client, asyncio.timeout(60):
            await start(client)

    with pytest.raises(BadProbe, match=f"did not store {field}"):
        asyncio.run(run())


def test_failed_probe_ends_although_a_connection_is_open():
    with socket.create_server((HOST, 0)) as free:
        port = free.getsockname()[1]

    async def run(idle):
        async with Mutating().running() as client:
            serving = asyncio.create_task(serve(User(client, "create"), port))
            while idle.connect_ex((HOST, port)) and not serving.done():
                await asyncio.sleep(0)
            await asyncio.wait_for(serving, 20)

    with socket.socket() as idle, pytest.raises(BadProbe):
        asyncio.run(run(idle))
