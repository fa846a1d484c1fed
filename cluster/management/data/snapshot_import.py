"""Restores a snapshot in a cluster whose supervisor is of version 0.7.0 or earlier.

Such a supervisor only restores saved states (`saved_states`). So the old data is saved as one and
set aside, and the new stores are offered as another.
"""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.management.data.saved_states import IMPORTED, describe
from conclave.cluster.model.recovery import Replaced
from conclave.cluster.operations.stores import aside, intent
from conclave.cluster.operations.stores.drive import old_supervisor_error
from conclave.cluster.operations.stores.prepare import Bump, Source, prepare_restore
from conclave.cluster.operations.stores.scratch import Scratch, give_to_owner
from conclave.cluster.operations.stores.site import Site
from conclave.store.copy import settle


def restore_as_saved_state(
    client: ClusterClient, site: Site, source: Source, bump: Bump
) -> Replaced:
    """Restore, if all nodes run conclave's own engine.

    Raises:
        ClusterError: they do not, or the restore has failed.
    """
    paths, state = site.paths, site.paths.saved / f"import-{os.urandom(4).hex()}"
    with site.explaining(), Scratch(paths) as scratch:
        result = prepare_restore(site, source, bump, scratch.path)
        wanted = intent.read(scratch.path)
        if wanted is None or wanted.new != wanted.old:
            raise old_supervisor_error(site)
        for name in wanted.new.names:
            settle(scratch.path / name / "db")
        describe(scratch.path, dict(wanted.new.members), changed_at=0)
        (scratch.path / IMPORTED).touch()
        paths.aside.mkdir(mode=0o700, exist_ok=True)
        give_to_owner(paths, paths.aside, *scratch.path.rglob("*"))
        client.save(state.name)
        aside.move(state, Path(result["set_aside"]))
        os.rename(scratch.path, state)
        try:
            return {**result, "restarted": client.restore(state.name).get("restarted", [])}
        finally:
            shutil.rmtree(state, ignore_errors=True)
