"""The work that a child of the supervisor does (`worker`). Only that child imports this module.

Each job gets the order of its handler, and returns a JSON document.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from conclave.cluster.directories.missing import unused_name
from conclave.cluster.model.errors import StartFailed
from conclave.cluster.model.recovery import RecoveryPlan
from conclave.cluster.operations.backups import catalogue, read, restore, scheduled
from conclave.cluster.operations.backups.files import save
from conclave.cluster.operations.backups.newest import Newest, newest_node
from conclave.cluster.operations.keys.job import restore_keys
from conclave.cluster.operations.stores import prepare
from conclave.cluster.operations.stores.readings import Readings
from conclave.cluster.operations.stores.site import Site
from conclave.cluster.operations.stores.survey import survey
from conclave.cluster.operations.stores.survivor import plan
from conclave.node.errors import ConfigError

Order = Mapping[str, Any]


def _on_site(work: Callable[[Site, Order], object]) -> Callable[[Order], object]:
    def job(order: Order) -> object:
        site = Site(Path(order["status"]["directory"]), order["status"], order["token"])
        with site.explaining():
            return work(site, order)

    return job


def _surveying(work: Callable[[Site, Order], RecoveryPlan]) -> Callable[[Order], object]:
    """A step of a recovery. It takes the `readings` of the step before, and returns its own."""

    def step(site: Site, order: Order) -> object:
        site.readings = msgspec.convert(order["readings"], Readings)
        return {"plan": work(site, order), "readings": msgspec.to_builtins(site.readings)}

    return _on_site(step)


def _recover(site: Site, order: Order) -> RecoveryPlan:
    return prepare.prepare_recovery(site, Path(order["folder"]))


def _save(order: Order) -> object:
    with _newest(order) as member:
        return save(member, Path(order["path"]), compress=order["compress"])


def _newest(order: Order, *, stores: bool = True) -> AbstractContextManager[Newest]:
    login = tuple(order["login"]) if order["login"] else None
    return newest_node(order["status"], order["token"], login, stores=stores)


def _backup(order: Order) -> object:
    """It reads no stores, because the user may be starting or repairing their nodes."""
    os.nice(scheduled.NICENESS)
    choose = partial(_newest, order, stores=False)
    return scheduled.take(choose, *_cluster(order), Path(order["directory"]), order["keep"])


def _list(order: Order) -> object:
    name, data = _cluster(order)
    return catalogue.listing(name, Path(order["directory"]) if order["directory"] else None, data)


def _cluster(order: Order) -> tuple[str, Path]:
    return order["status"]["cluster"], Path(order["status"]["directory"])


def _restore(site: Site, order: Order) -> object:
    options = msgspec.convert(order["options"], restore.Options)
    source = restore.read_source(site, Path(order["path"]), options)
    source = restore.with_consequences(source, options, site, found := survey(site))
    if options.dry_run:
        return prepare.plan_restore(site, source, options.bump, found)
    return prepare.prepare_restore(site, source, options.bump, Path(order["folder"]), found)


def _seed(site: Site, order: Order) -> None:
    path = site.config.seed_path
    try:
        snapshot = restore.copy_for(site, Path(path))
        if snapshot.digest != site.config.seed_digest:
            raise ConfigError(f"{path} is not the snapshot file that this cluster was created from")
        prepare.prepare_first(site, snapshot, Path(order["folder"]))
    except ConfigError as error:
        hint = f"conclave up -c {unused_name()} --from-snapshot FILE, with another backup"
        raise StartFailed(str(error), hint=hint, data={"snapshot": path}) from error


JOBS: Final[Mapping[str, Callable[[Order], object]]] = {
    "plan": _surveying(lambda site, _: plan(survey(site))),
    "before-stop": _surveying(lambda site, _: prepare.before_stop(site)),
    "recover": _surveying(_recover),
    "restore": _on_site(_restore),
    "keys": restore_keys,
    "seed": _on_site(_seed),
    "save": _save,
    "backup": _backup,
    "list": _list,
    "status": lambda order: read.status(Path(order["path"])),
}
