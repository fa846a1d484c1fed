"""A lock file names the supervisor that holds it."""

import fcntl

from conclave.cluster.directories.known_clusters import holder


def test_file_may_be_deleted_while_it_is_read(tmp_path, monkeypatch):
    path, flock = tmp_path / "pid", fcntl.flock
    path.write_text("7")

    def delete_and_lock(*arguments):
        path.unlink()
        flock(*arguments)

    with path.open() as held:
        flock(held, fcntl.LOCK_EX)
        monkeypatch.setattr(fcntl, "flock", delete_and_lock)

        assert holder(path) == 7
