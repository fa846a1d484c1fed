"""Keeps the packages and modules of earlier releases importable by their old names.

    from cluster import Cluster                 # is conclave.Cluster
    from tools.drill.load import DrillCluster   # is conclave.DrillCluster
    import conclave.tools.drill.judge.rejudge   # is conclave.tools.drill.run.rejudge

`cluster`, `node`, `store`, `tools` and `transport` were top-level packages. These names are
common, so any other package, module or folder with such a name takes precedence: Python reads
`old_names.pth` when it starts, which adds a finder to the end of `sys.meta_path`. That finder calls
`find_spec`.

A program may try `from tools import X`, extend `sys.path` and try again. So an old name that lacks
what was asked of it leaves `sys.modules`, and the next import searches again.
"""

from __future__ import annotations

import sys
from importlib import import_module, util
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType

from conclave.moved import MOVED, MOVED_NAMES

OURS = "conclave."


class SplitModule(ModuleType):
    """Stands for a module whose names went to several modules, or were renamed."""

    def __getattr__(self, name: str) -> object:
        if name.startswith("__") and name != "__all__":
            raise AttributeError(name)
        if f"{self.__name__.removeprefix(OURS)}.{name}" in MOVED_NAMES:
            return moved_name(self.__name__, name)
        present = import_module(new_name(self.__name__))
        if name == "__all__" and not hasattr(present, name):  # for `import *`
            public = (each for each in vars(present) if not each.startswith("_"))
            return [*public, *_below(self.__name__, MOVED_NAMES)]
        return getattr(present, name)


class OldPackage(SplitModule):
    """Stands for a package under its old name. The empty path leaves its modules to `find_spec`."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.__path__: list[str] = []

    def __getattr__(self, name: str) -> object:
        if name.startswith("__") and name != "__all__":
            raise AttributeError(name)
        child = f"{self.__name__}.{name}"
        if child.removeprefix(OURS) in MOVED:  # the present package may have another of that name
            return import_module(child)
        try:
            return super().__getattr__(name)
        except AttributeError:
            find_spec(child)  # withdraws this package, unless that is a module
            raise


class OldNameLoader:
    """Loads the package or module that an old name stands for."""

    def create_module(self, spec: ModuleSpec) -> ModuleType | None:
        """A package gets an object of its own, because its modules may have moved."""
        if spec.submodule_search_locations is not None:
            return OldPackage(spec.name)
        return SplitModule(spec.name) if _below(spec.name, MOVED_NAMES) else None

    def exec_module(self, module: ModuleType) -> None:
        """A module that moved as a whole is the same object under both names."""
        if isinstance(module, SplitModule):
            return
        old_name = module.__name__
        present = sys.modules[old_name] = import_module(new_name(old_name))

        def missing(name: str) -> object:
            if not name.startswith("__"):
                withdraw(old_name)
            raise AttributeError(f"module {present.__name__!r} has no attribute {name!r}")

        if not old_name.startswith(OURS):
            vars(present).setdefault("__getattr__", missing)

    def get_code(self, name: str) -> CodeType | None:
        """The program that `python -m NAME` runs."""
        found = util.find_spec(new_name(name))
        return found.loader.get_code(found.name) if found and found.loader else None  # type: ignore[attr-defined]


def find_spec(name: str) -> ModuleSpec | None:
    """Find a module by its old name, unless its parent is a package of the user's."""
    if name.startswith(OURS):  # it was moved within the package `conclave`
        if name.removeprefix(OURS) not in MOVED:
            return None
        return ModuleSpec(name, OldNameLoader(), is_package=bool(_below(name, MOVED)))  # type: ignore[arg-type]
    parent = sys.modules.get(name.rpartition(".")[0])
    # A folder without `__init__.py` has no file. It may share its name with our old package.
    if getattr(parent, "__file__", None) is not None:
        return None
    try:
        found = util.find_spec(new_name(name))
    except ModuleNotFoundError:
        found = None
    if found is None:
        withdraw(name)
        return None
    is_package = found.submodule_search_locations is not None
    return ModuleSpec(name, OldNameLoader(), is_package=is_package)  # type: ignore[arg-type]


def withdraw(name: str) -> None:
    """Remove from `sys.modules` all that stands for the old top-level package of `name`."""
    top = name.partition(".")[0]
    for key, module in list(sys.modules.items()):
        if key.partition(".")[0] == top and (
            isinstance(module, SplitModule) or getattr(module, "__name__", "").startswith(OURS)
        ):
            del sys.modules[key]


def moved_name(module: str, name: str) -> object:
    """A class or function that has left a module, for the `__getattr__` of that module."""
    home = MOVED_NAMES.get(f"{module.removeprefix(OURS)}.{name}")
    if home is None:
        raise AttributeError(f"module {module!r} has no attribute {name!r}")
    home, _, renamed = home.partition(":")
    return getattr(import_module(f"{OURS}{home}"), renamed or name)


def new_name(name: str) -> str:
    """The present name of a module."""
    name = name.removeprefix(OURS)
    return f"{OURS}{MOVED.get(name, name)}"


def _below(module: str, rows: dict[str, str]) -> list[str]:
    """The names directly within an old module or package that have a row."""
    parts = (row.rpartition(".") for row in rows)
    return [name for parent, _, name in parts if parent == module.removeprefix(OURS)]
