"""The room for runs and jobs, on an imitated host with two usable CPUs."""

import pytest

from conclave.tools.explore.jobs.capacity import Capacity
from conclave.tools.explore.model.server import API_SERVER, ETCD
from tests.tools.explore.jobs.test_machine import V2, Host


@pytest.fixture
def host(tmp_path):
    files = {"proc/meminfo": f"MemAvailable: {64 << 20} kB", "pod/memory.max": str(2 << 30)}
    return Host(tmp_path, V2 | files, usable=2)


@pytest.mark.parametrize(("jobs", "most"), [("auto", 2), ("5", 5)])
def test_only_auto_follows_the_memory_of_the_container(host, jobs, most):
    capacity = Capacity(host.machine, API_SERVER, jobs)

    assert (capacity.fits_job(most - 1), capacity.fits_job(most)) == (True, False)


@pytest.mark.parametrize(
    ("jobs", "tasks", "active", "fits"),
    [
        ("auto", 2, 12, True),
        ("auto", 6, 1, False),
        ("auto", 6, 0, True),
        ("8", 6, 1, True),
        ("8", 6, 2, False),
    ],
)
def test_load_decides_about_another_run(host, jobs, tasks, active, fits):
    host.run(tasks, range(2))

    assert Capacity(host.machine, ETCD, jobs).fits_run(active) == fits


@pytest.mark.parametrize(
    ("busy", "backlog_s", "pays"), [(1, 200, True), (2, 200, False), (1, 9, False)]
)
def test_control_plane_needs_an_idle_cpu_and_enough_work(host, busy, backlog_s, pays):
    host.run(busy, range(busy))

    assert Capacity(host.machine, API_SERVER, "auto").pays_job(2, 0, backlog_s) == pays


@pytest.mark.parametrize(("jobs", "pays"), [(2, True), (3, False)])
def test_job_beyond_the_cpus_needs_room_for_all_its_work(host, jobs, pays):
    for busy in (1, 2) * 5:
        host.run(busy, range(busy), 1)

    assert Capacity(host.machine, API_SERVER, "auto").pays_job(jobs, 0, 200) == pays


def test_confirmation_waits_for_the_end_of_an_overload(host):
    capacity = Capacity(host.machine, ETCD, "1")

    host.run(8, range(2))
    assert capacity.awaits_calm()
    host.run(2, range(2))
    assert not capacity.awaits_calm()


@pytest.mark.parametrize(("busy", "longest_s", "saving_s"), [(1, 5, 30), (2, 5, 0), (1, 80, 0)])
def test_saving_is_limited_by_the_cpus_and_by_the_longest_run(host, busy, longest_s, saving_s):
    host.run(busy, range(busy), seconds=80)

    assert Capacity(host.machine, ETCD, "1").saving_s(80, longest_s) == saving_s
