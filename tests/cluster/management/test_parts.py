"""Commands for the parts of a service go to the service, the rest to the nodes."""

import asyncio
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest

from conclave.cluster.management import parts
from conclave.cluster.model.document import Affected
from conclave.cluster.model.errors import BadRequest, NoSuchNode, PartlyDone
from conclave.cluster.model.service_settings import ServiceSettings


@pytest.fixture
def service():
    """A service with the parts `fake-1` and `fake-2`, the second of which is broken already."""
    asked = []

    class Answer(BaseHTTPRequestHandler):
        def do_POST(self):
            asked.append(self.path)
            name = self.path.partition("?")[0].rpartition("/")[2]
            self.send_response({"fake-1": 200, "fake-2": 204, "all": 200}.get(name, 404))
            self.end_headers()

        def log_message(self, *_):
            pass

    server = HTTPServer(("127.0.0.1", 0), Answer)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    settings = ServiceSettings(name="nodes", run=("true",), parts="fake-*")
    found = SimpleNamespace(settings=settings, port=server.server_port)
    yield found, asked
    server.shutdown()
    server.server_close()


def call(service, method, **params):
    """Run a command; returns its answer, and what was passed on."""
    passed = []

    async def others(method, params):
        passed.append((method, params))
        nodes = list(params.get("nodes", ()))
        return {"resolved": nodes, "done": nodes, "unchanged": [], "failed": {}}

    return asyncio.run(parts.call([service], others, method, params)), passed


def test_command_is_divided_between_service_and_nodes(service):
    answer, passed = call(service[0], "kill", nodes=["fake-1,fake-2", "leader"], restart_after_ms=5)

    assert sorted(service[1]) == ["/kill/fake-1?undo_ms=5", "/kill/fake-2?undo_ms=5"]
    assert passed == [("kill", {"nodes": ["leader"], "restart_after_ms": 5})]
    assert answer["done"] == ["fake-1", "leader"]
    assert answer["unchanged"] == ["fake-2"]


def test_partition_takes_parts_alone(service):
    answer, passed = call(service[0], "partition", groups=[["fake-1"]])

    assert (answer["resolved"], passed) == (["fake-1"], [])
    with pytest.raises(BadRequest, match="n1 is no part of it"):
        call(service[0], "partition", groups=[["fake-1"], ["n1"]])


def test_healing_everything_heals_parts_too(service):
    _, passed = call(service[0], "heal")

    assert (service[1], passed) == (["/heal/all?undo_ms=0"], [("heal", {})])


def test_commands_without_parts_are_passed_on_unchanged(service):
    _, passed = call(service[0], "kill", nodes=["leader"])

    assert (service[1], passed) == ([], [("kill", {"nodes": ["leader"]})])


def test_unknown_part_and_dead_service_are_errors(service):
    with pytest.raises(NoSuchNode, match="service nodes has no 'fake-9'"):
        call(service[0], "kill", nodes=["fake-9"])
    service[0].port = 1
    with pytest.raises(PartlyDone, match="service nodes does not answer") as refused:
        call(service[0], "kill", nodes=["fake-1"])
    assert refused.value.data.keys() == Affected.__annotations__.keys()  # for `affected_lines`


@pytest.mark.parametrize("params", [{"nodes": ["fake-1"], "for_ms": "soon"}, {"nodes": 7}])
def test_bad_parameter_is_refused_before_a_part_is_asked(service, params):
    with pytest.raises(BadRequest):
        call(service[0], "pause", **params)

    assert service[1] == []
