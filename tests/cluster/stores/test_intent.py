"""New stores replace the old ones as a whole, wherever the process is killed."""

import os
import shutil
import sys
import tempfile
from itertools import count
from pathlib import Path

import pytest

from conclave.cluster.directories.removal import remove_data
from conclave.cluster.entry.old_forms import convert_restore
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.recovery import Replaced
from conclave.cluster.resources import aside
from conclave.cluster.resources.scratch import Scratch, sweep
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, Identity, load, save
from conclave.cluster.stores import intent

NAMES = ("n1", "n2")
OLD, NEW = Identity.draw(NAMES), Identity.draw(NAMES)
CHANGES = {"os.rename", "os.mkdir", "os.remove", "os.rmdir", "shutil.copyfile"}
KILLED = 9


def stores(age):
    return {f"{name}/{file}": f"{age} {name}" for name in NAMES for file in ("db/data", "db.mark")}


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def read(folder):
    files = (path for path in folder.glob("n*/**/*") if path.is_file() and path.suffix != ".lock")
    return {str(path.relative_to(folder)): path.read_text() for path in files}


def old_cluster(data):
    paths = ClusterPaths(data, Path())
    write(data, stores("old"))
    save(paths.config, ClusterConfig(nodes=2), OLD)
    return paths


def commit(paths, learners=(), voters=()):
    texts = dict.fromkeys(("source", "sha256", "set_aside", "undo"), "kept")
    numbers = dict.fromkeys(("revision", "keys", "bytes", "bumped_to"), 7)
    result = Replaced(operation="recover", nodes=[], warnings=[], restarted=[], **texts, **numbers)
    with Scratch(paths) as scratch:
        write(scratch.path, stores("new"))
        wanted = intent.Intent(
            old=OLD, new=NEW, learners=[*learners], seed_digest="", result=result
        )
        intent.write(scratch.path, wanted)
        intent.commit(paths, scratch.path, voters)


def start(paths):
    """The steps of a supervisor."""
    intent.resume(paths)
    intent.finish(paths)
    sweep(paths)


def is_killed(step, work, *arguments):
    """Run a function in a process that ends before the change of a file with this number."""
    if not (pid := os.fork()):
        steps = count()
        sys.addaudithook(lambda name, _: name in CHANGES and next(steps) == step and os._exit(9))
        try:
            work(*arguments)
            os._exit(0)
        finally:
            os._exit(1)
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    assert code in (0, KILLED)
    return code == KILLED


def test_kill_at_any_step_leaves_all_old_or_all_new(tmp_path):
    replaced = []
    for step in count():
        paths = old_cluster(tmp_path / str(step))
        killed = is_killed(step, lambda paths: (commit(paths), start(paths)), paths)

        start(paths)

        replaced.append(load(paths.config)[1] == NEW)
        expected = (stores("new"), stores("old")) if replaced[-1] else (stores("old"), {})
        assert (read(paths.data), read(paths.aside / "kept")) == expected, step
        assert not list(paths.saved.glob(".*/"))
        if not killed:
            break
    assert replaced == sorted(replaced)
    assert min(replaced.count(False), replaced.count(True)) > 5


def test_stores_for_former_members_are_refused(tmp_path):
    paths = old_cluster(tmp_path)
    commit(paths)
    start(paths)

    with pytest.raises(Conflict, match="nothing was replaced"):
        commit(paths)


def test_sweep_leaves_a_directory_in_use(tmp_path):
    paths = old_cluster(tmp_path)
    with Scratch(paths) as scratch:
        sweep(paths)

        assert scratch.path.exists()


def test_store_on_another_disk_stays_whole(tmp_path):
    with tempfile.TemporaryDirectory(dir="/dev/shm") as other_disk:
        for step in count():
            source, target = Path(other_disk, str(step), "db"), tmp_path / str(step)
            write(source, stores("old"))
            killed = is_killed(step, aside.set_aside, source, target)

            aside.set_aside(source, target)

            assert (source.exists(), read(target / "db")) == (False, stores("old"))
            if not killed:
                break


def test_new_stores_do_not_undo_a_promotion(tmp_path):
    with pytest.raises(Conflict, match="changed in the meantime"):
        commit(old_cluster(tmp_path), learners=["n2"], voters=NAMES)


def test_command_beside_a_wipe_leaves_no_directory(tmp_path):
    paths = old_cluster(tmp_path / "data")
    remove_data(paths.data)

    with pytest.raises(FileNotFoundError), Scratch(paths):
        pass

    assert not paths.data.exists()


def restore_state(paths):
    with Scratch(paths) as scratch:
        write(scratch.path, stores("new"))
        intent.write(scratch.path, intent.Intent(old=OLD, new=OLD, seed_digest="", state="s"))
        intent.commit(paths, scratch.path)
    intent.resume(paths)


def test_kill_during_a_saved_state_leaves_all_old_or_all_new(tmp_path):
    replaced = []
    for step in count():
        paths = old_cluster(tmp_path / str(step))
        killed = is_killed(step, restore_state, paths)

        intent.resume(paths)

        replaced.append(read(paths.data) == stores("new"))
        assert replaced[-1] or read(paths.data) == stores("old"), step
        assert (intent.pending(paths), paths.aside.exists()) == (None, False)
        if not killed:
            break
    assert replaced == sorted(replaced)
    assert min(replaced.count(False), replaced.count(True)) > 5


@pytest.mark.parametrize("moved", range(5))
def test_interrupted_saved_state_without_an_intent_is_completed(tmp_path, moved):
    paths = old_cluster(tmp_path)
    committed = paths.saved / ".restore"
    write(committed, stores("new"))
    for name in ["n1/db", "n1/db.mark", "n2/db", "n2/db.mark"][:moved]:
        shutil.rmtree(tmp_path / name, ignore_errors=True)
        os.replace(committed / name, tmp_path / name)

    assert intent.lacks_only_files(paths)
    convert_restore(paths)
    intent.resume(paths)

    assert (read(tmp_path), list(paths.saved.iterdir())) == (stores("new"), [])


def test_new_stores_are_private_under_any_umask(tmp_path):
    paths, before = old_cluster(tmp_path), os.umask(0)
    try:
        commit(paths)
        start(paths)
    finally:
        os.umask(before)

    files = [*tmp_path.glob("n*/db*"), *tmp_path.glob("n*/db/*")]
    assert {path.stat().st_mode & 0o077 for path in files} == {0}
