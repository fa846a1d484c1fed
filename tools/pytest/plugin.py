"""The pytest plug-in: clusters as fixtures. Reports of failed tests contain the state of the
cluster.

    def test_leader_may_die(conclave_cluster):
        conclave_cluster.leader.kill()
        conclave_cluster.wait_leader(timeout=5)

    @pytest.mark.conclave(nodes=5, max_txn_ops=1_000)
    def test_two_may_die(conclave_cluster_session): …

`conclave_cluster` is a new cluster for each test. `conclave_cluster_session` is shared by tests,
and reset before each. Both have the Python API, `load` and `explore`. The marker sets fields of
`ClusterConfig`. Fixtures with a wider scope use `conclave_cluster_factory`:

    @pytest.fixture(scope="module")
    def cluster(conclave_cluster_factory):
        return conclave_cluster_factory(nodes=5)

`conclave_kube` is a Kubernetes control plane on a cluster that tests share. At the start of each
test, its objects are those of a new one, and KUBECONFIG names it.

A run that uses a fixture is kept away from the user's own etcd, and with `conclave_kube` from the
user's own Kubernetes (`tools.pytest.isolation`). Which fixtures it uses is known only after the
collection. Until then, the same holds while a test file that asks for a fixture is imported.

The first cluster of a run starts the fork server: a process with all modules loaded, from which the
supervisors of further clusters are forked.

pytest imports this module in every project, also without clusters. So the work is done in
`tools.pytest.clusters`, which the fixtures import. The hooks have the form that every pluggy
understands: `hookimpl(wrapper=True)` needs 1.2, and Debian 12 has 1.0.
"""

from __future__ import annotations

import ast
import atexit
import sys
from collections.abc import Callable, Collection, Generator, Iterator
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from pluggy import Result

    from conclave.tools.api.async_cluster import AsyncCluster
    from conclave.tools.api.cluster import Cluster
    from conclave.tools.pytest.clusters import Pool, PytestCluster
    from conclave.tools.pytest.kube import PytestKube, SharedPlane

FIXTURES = (
    "conclave_cluster",
    "conclave_cluster_session",
    "conclave_cluster_async",
    "conclave_cluster_factory",
    "conclave_kube",
)
RETURNED: dict[pytest.FixtureDef[Any], Cluster] = {}
"""The clusters of the active fixtures."""
ISOLATED: set[tuple[pytest.Config, bool]] = set()
"""The isolated runs, and whether that includes Kubernetes."""
MARKER = "conclave(nodes=3, **settings): configure the cluster that conclave's fixtures start"


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker."""
    config.addinivalue_line("markers", MARKER)


@pytest.hookimpl(hookwrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Iterator[None]:
    """Hide the user's clusters while a test file that asks for a fixture is imported."""
    asked = fixtures_in(collector) if isinstance(collector, pytest.Module) else ()
    with ExitStack() as exits:
        if asked:
            from conclave.tools.pytest import isolation

            exits.callback(isolation.reread_kubeconfig)
            patch = exits.enter_context(pytest.MonkeyPatch.context())
            isolation.hide(patch, kubernetes="conclave_kube" in asked)
        yield


def fixtures_in(module: pytest.Module) -> Collection[str]:
    """The fixtures that a test file has as parameters or as strings. It is not imported."""
    try:
        source = module.path.read_bytes()
        nodes = ast.walk(ast.parse(source)) if b"conclave_" in source else ()
    except (AttributeError, OSError, SyntaxError, ValueError):  # pytest 6, or pytest reports it
        return ()
    names = [vars(node).get("arg", vars(node).get("value")) for node in nodes]
    return [name for name in FIXTURES if name in names]


@pytest.hookimpl(tryfirst=True)
def pytest_collection_finish(session: pytest.Session) -> None:
    """If a test needs a cluster, isolate the run. Also start the fork server, so that it loads
    beside the first tests."""
    used = {name for item in session.items for name in fixtures_of(item)}
    if used.intersection(FIXTURES) and not session.config.option.collectonly:
        from conclave.cluster.client.fork_server import preload

        isolate_run(session.config, kubernetes="conclave_kube" in used)
        preload()


def fixtures_of(item: pytest.Item) -> list[str]:
    """The fixtures of a test, with those that its code names for `getfixturevalue`."""
    code = getattr(getattr(item, "function", None), "__code__", None)
    named = [each for each in getattr(code, "co_consts", ()) if each in FIXTURES]
    return [*getattr(item, "fixturenames", ()), *named]


def isolate_run(config: pytest.Config, *, kubernetes: bool = False) -> None:
    """Keep the rest of this run away from the user's clusters. Fixtures call this too, because the
    collection does not show each `getfixturevalue`."""
    from conclave.tools.pytest.isolation import isolate

    if ISOLATED.isdisjoint({(config, True), (config, kubernetes)}):
        ISOLATED.add((config, kubernetes))
        patch = pytest.MonkeyPatch()
        isolate(patch, kubernetes=kubernetes)

        def end() -> None:
            """A caller of `pytest.main` gets its environment back. The tests' exit handlers run
            later, after the one that is registered last."""
            patch.undo()
            atexit.register(isolate, patch, kubernetes=kubernetes)

        config.add_cleanup(end)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Start the control plane before a test's other fixtures, so that those of any scope use it."""
    names: list[str] = getattr(item, "fixturenames", [])
    if "_conclave_kube" in names:
        names.sort(key=lambda name: name != "_conclave_kube")


@contextmanager
def in_variables(cluster: PytestCluster) -> Iterator[PytestCluster]:
    """Let the variables of etcd's tools and of conclave name a cluster."""
    from conclave.tools.pytest.isolation import name_etcd

    with pytest.MonkeyPatch.context() as patch:
        name_etcd(patch, cluster.env())
        yield cluster


@pytest.fixture
def conclave_cluster(request: pytest.FixtureRequest) -> Iterator[PytestCluster]:
    """A new cluster for this test. It stops when the test ends, even if pytest is killed."""
    from conclave.tools.pytest.clusters import new_cluster

    isolate_run(request.config)
    with new_cluster(settings_of(request)) as cluster, in_variables(cluster):
        yield cluster


@pytest.fixture
def conclave_cluster_session(
    request: pytest.FixtureRequest, _conclave_pool: Pool
) -> Iterator[PytestCluster]:
    """A cluster shared between tests. Each test starts with all nodes running, no faults and no
    data."""
    isolate_run(request.config)
    with in_variables(_conclave_pool.lend(settings_of(request))) as cluster:
        yield cluster


@pytest.fixture
def conclave_cluster_async(conclave_cluster: PytestCluster) -> AsyncCluster:
    """Like `conclave_cluster`, for asyncio tests."""
    from conclave.tools.api.async_cluster import AsyncCluster

    return AsyncCluster(conclave_cluster)


@pytest.fixture(scope="session")
def conclave_cluster_factory(pytestconfig: pytest.Config) -> Iterator[Callable[..., PytestCluster]]:
    """A function that takes `ClusterConfig` fields and starts a cluster. The clusters stop at the
    end of the session."""
    from conclave.tools.pytest.clusters import new_cluster

    isolate_run(pytestconfig)
    with ExitStack() as clusters:
        yield lambda **settings: clusters.enter_context(new_cluster(settings))


@pytest.fixture
def conclave_kube(
    _conclave_kube_lent: PytestKube[PytestCluster],
) -> Iterator[PytestKube[PytestCluster]]:
    """A Kubernetes control plane with three fake nodes. Each test starts with all nodes running and
    only the initial objects. KUBECONFIG points to it, also in fixtures with a wider scope."""
    from conclave.tools.pytest.kube import as_only_cluster

    with as_only_cluster(_conclave_kube_lent):  # again: an earlier fixture may have set KUBECONFIG
        yield _conclave_kube_lent


@pytest.fixture(autouse=True)
def _conclave_kube_first(request: pytest.FixtureRequest) -> None:
    """Lend the control plane before the other fixtures of a test run, and until they have ended.
    pytest begins with the autouse fixtures of plug-ins."""
    if "_conclave_kube_lent" in request.fixturenames:
        request.getfixturevalue("_conclave_kube_lent")


@pytest.fixture
def _conclave_kube_lent(
    _conclave_kube: SharedPlane[PytestCluster],
) -> Iterator[PytestKube[PytestCluster]]:
    """The control plane, for one test."""
    with _conclave_kube.lend() as kube, in_variables(kube.cluster):
        yield kube


@pytest.fixture(scope="session")
def _conclave_kube(pytestconfig: pytest.Config) -> Iterator[SharedPlane[PytestCluster]]:
    """The control plane of this process."""
    from conclave.tools.pytest.clusters import new_cluster
    from conclave.tools.pytest.kube import SharedPlane, as_only_cluster, new_plane

    isolate_run(pytestconfig, kubernetes=True)
    with new_cluster({}) as cluster, new_plane(cluster) as kube, as_only_cluster(kube):
        yield SharedPlane(kube)


@pytest.fixture(scope="session")
def _conclave_pool() -> Iterator[Pool]:
    """The shared clusters of this process."""
    from conclave.tools.pytest.clusters import Pool

    with Pool() as pool:
        yield pool


def settings_of(request: pytest.FixtureRequest) -> dict[str, Any]:
    """The settings in the markers of a test. The closest marker takes precedence."""
    chosen: dict[str, Any] = {}
    for marker in reversed(list(request.node.iter_markers("conclave"))):
        if marker.args:
            raise pytest.UsageError(f"@pytest.mark.conclave takes only keyword arguments: {MARKER}")
        chosen |= marker.kwargs
    return chosen


@pytest.hookimpl(hookwrapper=True)
def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[Any],
) -> Generator[None, Result[object], None]:
    """Remember the clusters that fixtures return, also those of the user's own fixtures."""
    outcome = yield
    api = sys.modules.get("conclave.tools.api.cluster")  # not loaded: there is no cluster
    if api is not None and outcome.excinfo is None:
        value: Any = outcome.get_result()
        if fixturedef.argname == "conclave_kube":
            value = value.cluster
        if isinstance(value, api.Cluster):
            RETURNED[fixturedef] = value


def pytest_fixture_post_finalizer(fixturedef: pytest.FixtureDef[Any]) -> None:
    """Forget the cluster of a fixture that has ended."""
    RETURNED.pop(fixturedef, None)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, Result[Any], None]:
    """Add the state of its clusters to the report of a failed test. A search has not used them."""
    outcome = yield
    if not RETURNED or outcome.excinfo is not None:
        return
    report = outcome.get_result()
    explore = sys.modules.get("conclave.tools.pytest.explore")
    of_search = explore and call.excinfo and call.excinfo.errisinstance(explore.SearchFailed)
    if report.failed and not of_search:
        from conclave.tools.pytest.clusters import evidence

        used = getattr(item, "fixturenames", ())
        clusters = [cluster for each, cluster in RETURNED.items() if each.argname in used]
        # Several fixtures can return the same cluster.
        for cluster in {cluster.client.name: cluster for cluster in clusters}.values():
            report.sections += evidence(cluster)
