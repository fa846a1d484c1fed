from pathlib import Path

from conclave.store.space import RESERVE_BYTES_MAX, RESERVE_BYTES_MIN, reserve_on


def store_of(path, size):
    path.mkdir()
    with open(path / "table", "wb") as file:
        file.truncate(size)
    return path


def test_reserve_follows_the_size_of_each_store_within_limits(tmp_path):
    sizes = {"small": 1, "middle": 10 << 20, "large": 1 << 30}
    stores = [store_of(tmp_path / name, size) for name, size in sizes.items()]

    assert reserve_on(tmp_path, stores) == RESERVE_BYTES_MIN + (10 << 20) + RESERVE_BYTES_MAX


def test_stores_on_other_disks_and_missing_ones_need_no_reserve(tmp_path):
    stores = [store_of(tmp_path / "db", 1), Path("/proc/missing")]

    assert reserve_on(Path("/proc"), stores) == 0
