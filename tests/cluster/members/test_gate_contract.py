"""No caller goes around the gate. The import contracts keep the commands from the drivers; this
test finds the calls that need no import."""

import ast
from pathlib import Path

CLUSTER = Path(__file__).parents[3] / "cluster"
ACTIONS = {"start", "start_quietly", "restart", "stop", "end"}
ACTORS = ("driver", "supervisor", "control", "keeper")
CALLERS = {
    "members/gate.py": "the gate",
    "drivers/local/driver.py": "a driver",
    "drivers/machines/driver.py": "a driver",
    "stores/placement.py": "all stores are replaced, and each process checks its own",
    "daemon/startup.py": "`up`; each process checks its store",
    "daemon/shutdown.py": "`down`",
}


def acts_on_a_member(node):
    if not (isinstance(node, ast.Attribute) and node.attr in ACTIONS):
        return False
    actor = ast.unparse(node.value).partition("(")[0].rpartition(".")[2]
    return actor.lstrip("_").startswith(ACTORS)


def test_only_the_gate_and_the_drivers_start_and_stop_members():
    found = {
        str(path.relative_to(CLUSTER))
        for path in CLUSTER.rglob("*.py")
        if any(map(acts_on_a_member, ast.walk(ast.parse(path.read_text()))))
    }

    assert found == CALLERS.keys()


def test_no_driver_calls_the_gate_for_a_membership_change():
    """`members.changes.controller` does, so the calls go only from `members` to `drivers`."""
    files = (CLUSTER / "drivers").rglob("*.py")
    users = {path.name for path in files if "members.gate import" in path.read_text()}

    assert users == {"wiring.py", "placement.py"}
