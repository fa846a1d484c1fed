"""Services of a drill file: read, written, and refused if they cannot work."""

from pathlib import Path

import pytest

from conclave.tools.drill.plan.program import programs_of
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.file import read_drill, write_drill
from conclave.tools.scenario.plan.service import is_traced, settings_of
from conclave.tools.scenario.plan.validate import validate_drill

GUIDE = Path(__file__).parents[4] / "docs" / "guide"
LOCKD = """
services:
  lockd:
    run: python lockd.py --port {port}
    env: {MODE: strict}
    ready: {http: "http://127.0.0.1:{port}/healthz", timeout: 3s}
    probe: {tcp: "127.0.0.1:{port}", every: 50ms}
    budget: {unavailable_max: 2s}
steps:
  - kill: lockd
  - start: lockd
"""


def drill_of(text):
    return read_drill(text, "drill.yaml", {})


def test_service_is_read_and_written():
    drill = drill_of(LOCKD)

    settings = settings_of("lockd", drill.services["lockd"])

    assert settings.run == ("/bin/sh", "-c", "python lockd.py --port {port}")
    assert settings.environment["MODE"] == "strict"
    assert (settings.ready.url, settings.ready_timeout_ms) == (
        "http://127.0.0.1:{port}/healthz",
        3_000,
    )
    assert (settings.probe.url, settings.probe.every_ms) == ("tcp://127.0.0.1:{port}", 50)
    assert drill_of(write_drill(drill)) == drill


@pytest.mark.parametrize(
    ("check", "url"),
    [
        ("{http: 'localhost:{port}/lock'}", "http://localhost:{port}/lock"),
        ("{http: 'https://localhost:{port}/'}", "https://localhost:{port}/"),
        ("{tcp: 'tcp://localhost:{port}'}", "tcp://localhost:{port}"),
    ],
)
def test_address_of_a_check_may_have_no_scheme(check, url):
    drill = drill_of(f"services: {{lockd: {{run: x, probe: {check}}}}}\nsteps: [compact]")

    assert settings_of("lockd", drill.services["lockd"]).probe.url == url


def test_container_takes_the_place_of_a_command():
    drill = drill_of("services: {shop: {container: shop-1}}\nsteps: [kill: shop]")

    settings = settings_of("shop", drill.services["shop"])

    assert (settings.run, settings.container) == ((), "shop-1")
    assert programs_of(drill) == ["container shop-1"]  # shown before a foreign report is replayed


@pytest.mark.parametrize("file", ["shop/shop.yaml", "patroni/frozen.yaml"])
def test_drill_of_the_guides_is_valid(file):
    text = (GUIDE / "examples" / file).read_text()

    validate_drill(drill_of(text), ["n1", "n2", "n3"])


def test_steps_take_names_of_services():
    validate_drill(drill_of(LOCKD), ["n1", "n2", "n3"])


@pytest.mark.parametrize(
    ("service", "reason"),
    [
        ("lockd: {probe: {tcp: '127.0.0.1:1'}}", "service lockd has no 'run'"),
        ("lockd: {run: x, probe: {every: 1s}}", "a check must have exactly one of the keys"),
        ("lockd: {run: x, probe: 'ftp://127.0.0.1/'}", "invalid URL 'ftp://127.0.0.1/'"),
        ("a: {run: x}, both: {group: [a], trace: false}", "cannot set 'trace'"),
        ("n1: {run: x}", "invalid service name 'n1'"),
        ("lockd: {run: x, budget: {unavailable_max: 2s}}", "lockd has a budget but no 'probe'"),
    ],
)
def test_service_that_cannot_work_is_refused(service, reason):
    drill = drill_of(f"services: {{{service}}}\nsteps: [compact]")

    with pytest.raises(BadDrill, match=reason):
        validate_drill(drill, ["n1", "n2", "n3"])


def test_variable_in_a_command_is_left_to_the_shell():
    text = 'services: {app: {run: "serve ${TOKEN}"}}\nsteps: [kill: app]'
    drill = read_drill(text, "drill.yaml", {"TOKEN": "a; rm b"})

    settings = settings_of("app", drill.services["app"])

    assert settings.run[-1] == "serve ${TOKEN}"
    assert settings.environment["TOKEN"] == "a; rm b"


@pytest.mark.parametrize(
    ("keys", "certificates", "traced"),
    [
        ("run: x", False, True),
        ("run: x, trace: false", False, False),
        ("run: x", True, False),
        ("run: x, trace: true", True, True),
        ("container: shop-1", False, False),
        ("container: shop-1, trace: true", False, True),
        ("run: conclave kube exec apiserver", False, False),
        ("group: [a, b]", False, False),
    ],
)
def test_service_is_traced_where_the_proxy_changes_nothing(keys, certificates, traced):
    drill = drill_of(f"services: {{app: {{{keys}}}}}\nsteps: [compact]")

    assert is_traced(drill.services["app"], client_certificates=certificates) is traced
    assert drill_of(write_drill(drill)) == drill
