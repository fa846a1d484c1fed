"""Imports by the names that modules had in earlier releases, as a user's program does."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from conclave.moved import MOVED, MOVED_NAMES
from tests.generators.released_modules import released_names

SAME = """
import conclave, conclave.cluster.config, conclave.cluster.client.client
import cluster.client, cluster.config
from cluster import AsyncCluster, Cluster
from tools.drill import drill
from tools.drill.load import DrillCluster
from node.client import EtcdClient
assert Cluster is conclave.Cluster and AsyncCluster is conclave.AsyncCluster
assert drill is conclave.drill and DrillCluster is conclave.DrillCluster
everything = {}
exec("from cluster import *", everything)
assert everything["Cluster"] is conclave.Cluster
assert cluster.config is conclave.cluster.config
assert cluster.client is conclave.cluster.client.client
"""
IMPORT_EACH = """
import sys
from importlib import import_module, util
from conclave.old_names import SplitModule, new_name

for name in sys.argv[1:]:
    try:
        if new_name(name).endswith(("__main__", "child_main")):  # an import would run the program
            assert util.find_spec(name).loader.get_code(name)
            continue
        module = import_module(name)
        if isinstance(module, SplitModule):
            import_module(new_name(name))
        else:
            path = module.__file__.removesuffix(".py").removesuffix("/__init__")
            assert path.endswith(module.__name__.replace(".", "/")), "a second copy of a module"
    except Exception as error:
        print(name, repr(error))
"""
SPLIT = """
from conclave.moved import MOVED, MOVED_NAMES
MOVED["old"] = "tools.settings"
MOVED["old.quantity"] = "percentile"
MOVED["old.split"] = "spelling"
MOVED_NAMES["old.split.Cluster"] = "tools.api.cluster"
MOVED_NAMES["old.split.Config"] = "cluster.settings.config:ClusterConfig"
import conclave, conclave.percentile, conclave.spelling, conclave.tools.settings.quantity
"""


def run(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run Python in a project's folder, outside of this repository."""
    command = [sys.executable, *arguments]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


def test_each_module_of_each_release_can_be_imported(tmp_path: Path) -> None:
    result = run(tmp_path, "-c", IMPORT_EACH, *released_names())

    assert (result.stdout, result.stderr) == ("", "")


def test_each_row_of_a_module_leads_to_a_module(tmp_path: Path) -> None:
    present = [f"conclave.{name}" for name in MOVED.values()]
    old = [name if name == "conclave_pytest" else f"conclave.{name}" for name in MOVED]

    result = run(tmp_path, "-c", IMPORT_EACH, *present, *old)

    assert (result.stdout, result.stderr) == ("", "")


def test_each_row_of_a_class_or_function_leads_to_it(tmp_path: Path) -> None:
    lines = []
    for row, place in MOVED_NAMES.items():
        (module, _, name), (home, _, renamed) = row.rpartition("."), place.partition(":")
        lines += [
            f"from conclave.{module} import {name} as old",
            f"from conclave.{home} import {renamed or name} as present",
            f"assert old is present, {row!r}",
        ]

    result = run(tmp_path, "-c", "\n".join(lines))

    assert result.stderr == ""


@pytest.mark.parametrize(
    "check",
    [
        "from conclave.old.split import Cluster; assert Cluster is conclave.Cluster",
        "from conclave.old.split import Config; assert Config is conclave.ClusterConfig",
        "from conclave.old.split import re; assert re is conclave.spelling.re",
        "from conclave.old.split import *; Config, re",
        "from conclave.old import split; assert not hasattr(split, 'ClusterConfig')",
        "from conclave.old import quantity; assert quantity is conclave.percentile",
    ],
)
def test_rows_can_split_a_module_and_rename_its_names(check: str, tmp_path: Path) -> None:
    result = run(tmp_path, "-c", SPLIT + check)

    assert result.stderr == ""


def test_old_names_give_the_same_objects(tmp_path: Path) -> None:
    result = run(tmp_path, "-c", SAME)

    assert result.stderr == ""


@pytest.mark.parametrize(
    "module",
    ["conclave.cluster", "conclave.cluster.api", "conclave.cluster.client.api", "cluster.api"],
)
def test_each_old_name_of_cluster_has_kube(module: str, tmp_path: Path) -> None:
    same = "import conclave; assert Cluster.kube is conclave.Cluster.kube"

    result = run(tmp_path, "-c", f"from {module} import Cluster; {same}")

    assert result.stderr == ""


def test_function_that_has_left_its_module_keeps_its_old_name(tmp_path: Path) -> None:
    old = "from conclave.cluster.service_settings import build_settings, read_check, shell_command"
    module = "from conclave.cluster.service_settings.declaration import build_settings as same"

    result = run(tmp_path, "-c", f"{old}; {module}; assert same is build_settings")

    assert result.stderr == ""


def test_module_that_moved_within_the_package_can_be_imported_and_run(tmp_path: Path) -> None:
    name = "conclave.tools.drill.judge.rejudge"

    imported = run(
        tmp_path,
        "-c",
        f"import {name} as old, conclave.tools.drill.run.rejudge as new; assert old is new",
    )
    ran = run(tmp_path, "-m", name)
    unknown = run(tmp_path, "-c", "import conclave.tools.no_such")

    assert (imported.stderr, ran.returncode, ran.stderr) == ("", 0, "")
    assert "ModuleNotFoundError" in unknown.stderr


@pytest.mark.parametrize("name", ["cluster", "node", "store", "tools", "transport"])
def test_folder_of_the_user_wins(name: str, tmp_path: Path) -> None:
    (tmp_path / name).mkdir()
    (tmp_path / name / "mine.py").write_text("X = 1")

    result = run(tmp_path, "-c", f"import conclave, {name}.mine; print({name}.mine.X)")

    assert (result.stdout, result.stderr) == ("1\n", "")


def test_folder_and_old_package_share_a_name(tmp_path: Path) -> None:
    (tmp_path / "tools").mkdir()
    (tmp_path / "tools" / "mine.py").write_text("X = 1")

    result = run(tmp_path, "-c", "import tools.mine; from tools.drill import drill")

    assert result.stderr == ""


def test_package_of_the_user_keeps_ours_out(tmp_path: Path) -> None:
    (tmp_path / "tools").mkdir()
    (tmp_path / "tools" / "__init__.py").touch()

    result = run(tmp_path, "-c", "import tools.drill")

    assert "No module named 'tools.drill'" in result.stderr


@pytest.mark.parametrize(
    "statement",
    [
        "from tools import X",
        "from tools.mine import X",
        "import tools.mine; X = tools.mine.X",
        "import tools; X = tools.X",
        "from tools.drill import X",
        "from tools.version import X",
    ],
)
def test_failed_import_leaves_no_trace_and_can_be_repeated(statement: str, tmp_path: Path) -> None:
    (tmp_path / "lib" / "tools").mkdir(parents=True)
    for module in ("__init__", "mine", "drill", "version"):
        (tmp_path / "lib" / "tools" / f"{module}.py").write_text("X = 1")
    program = f"""
import sys
try:
    {statement}
except (ImportError, AttributeError):
    print([name for name in sys.modules if name.startswith("tools")])
    sys.path.append("lib")
    {statement}
print(X)
"""

    result = run(tmp_path, "-c", program)

    assert (result.stdout, result.stderr) == ("[]\n1\n", "")


def test_old_names_work_after_a_failed_import(tmp_path: Path) -> None:
    failed = "import cluster.config; assert not hasattr(cluster.config, 'X')"

    result = run(tmp_path, "-c", f"{failed}{SAME}from tools import drill, version")

    assert result.stderr == ""


def test_old_module_runs_as_a_program(tmp_path: Path) -> None:
    result = run(tmp_path, "-m", "tools.check", "--help")

    assert "check a recorded history" in result.stdout


def test_start_of_python_does_not_import_conclave(tmp_path: Path) -> None:
    result = run(tmp_path, "-c", "import sys; print('conclave' in sys.modules)")

    assert result.stdout == "False\n"
