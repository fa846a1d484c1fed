"""External etcds as people run them: with users, behind tunnels, and under Kubernetes."""

import json
import os
import shutil
import subprocess
import time
from contextlib import ExitStack, suppress

import pytest

from conclave import Cluster
from conclave.cluster.engine.binary import find_etcd, flags_of
from conclave.cluster.model.errors import ClusterError, Degraded
from conclave.node.client.etcd_client import CallFailed
from conclave.node.proto import rpc
from tests.support.connected import (
    MAINTAIN,
    NEEDS_HOSTS,
    TLS,
    await_health,
    followers_of,
    operator_of,
    position_of,
    reasons_of,
)
from tests.support.control_plane import SEARCH_PATH, needs
from tests.support.home import at_home
from tests.support.polling import until
from tests.support.ports import free_block
from tests.support.staging import NO_LOSS, Staging
from tests.support.tunnel import Tunnel

pytestmark = [pytest.mark.e2e, pytest.mark.long, NEEDS_HOSTS]
HIDDEN = (NO_LOSS, "--advertise-client-urls=http://{address}:1")
PASSWORD = "correct horse:1"


def address(staging, name):
    return staging.addresses[name], 2379


def add_users(staging):
    with staging.client() as client:
        for user in ("root", "watcher"):
            client.change_auth("UserAdd", rpc.AuthUserAddRequest(name=user, password=PASSWORD))
        grant = rpc.AuthUserGrantRoleRequest(user="root", role="root")
        client.change_auth("UserGrantRole", grant)
        client.change_auth("AuthEnable", rpc.AuthEnableRequest())
    staging.login = "root", PASSWORD


def test_tokens_expire_unnoticed_where_the_client_port_has_no_http(tmp_path):
    if "listen-client-http-urls" not in flags_of(find_etcd("").path):
        pytest.skip("needs a newer etcd: make test-connect ETCD=PATH")
    (tmp_path / "key").write_text("0123456789" * 4)
    flags = (
        "--listen-client-http-urls=http://127.0.0.1:2382",
        "--listen-metrics-urls=http://{address}:2381",
        f"--auth-token=jwt,sign-method=HS256,priv-key={tmp_path}/key,ttl=4s",
    )
    with (
        Staging(tmp_path / "etcd", 4, learner=True, flags=flags) as staging,
        operator_of(staging, tmp_path) as home,
    ):
        add_users(staging)
        pages = ",".join(f"{each}:2381" for each in staging.addresses.values())
        options = "--endpoints", staging.endpoint("a"), "--metrics-endpoints", pages

        home.done("connect", "prod", *options, "--user", f"root:{PASSWORD}")

        events = [each["type"] for each in Cluster("prod").wait("ready", for_=10).events()]
        assert [each for each in events if each.startswith("health.")] == ["health.healthy"]
        with staging.blocked(followers_of(staging)[0]):
            assert Cluster("prod").health()["state"] == "healthy"


def test_user_without_a_role_sees_the_health_and_no_file_gets_its_password(tmp_path):
    with Staging(tmp_path / "etcd") as staging, operator_of(staging, tmp_path) as home:
        add_users(staging)
        home.environment["ETCDCTL_ENDPOINTS"] = staging.endpoint("a")
        assert "cannot log in" in home.document("connect", "prod", "--user", "watcher:x")["message"]
        home.environment["ETCDCTL_USER"] = f"watcher:{PASSWORD}"

        home.done("connect", "prod")

        hashes = "whether the members have the same keys: that needs a user with the role root"
        until(lambda: await_health(home, "healthy")["not_seen"] == [hashes])
        home.done("health", "--endpoints", staging.endpoint("b"))
        home.done("alarm", "list")
        assert "permission denied" in home("kv", "get", "key").stderr
        assert "--user root" in home("snapshot", "save", "backup.db").stderr
        home.done("snapshot", "save", "backup.db", "--user", f"root:{PASSWORD}")
        for name in "ab":
            staging.run(name, "kill")
        await_health(home, "unavailable", "a down", "b down", "c out-of-touch", "cluster no-leader")
        home.done("down")
        home.done("up")  # no login works now
        await_health(home, "unavailable", "a down", "b down", "c out-of-touch", "cluster no-leader")
        for name in "ab":
            staging.run(name, "start")
        await_health(home, "healthy")
        files = [*tmp_path.glob("data/**/*"), *home.runtime.rglob("*")]
        assert not [e for e in files if e.is_file() and PASSWORD.encode() in e.read_bytes()]


def test_user_of_a_command_applies_only_to_that_command(tmp_path):
    with Staging(tmp_path / "etcd", tls=True) as staging, operator_of(staging, tmp_path) as home:
        add_users(staging)
        access = "--endpoints", staging.endpoint("a"), "--user", f"watcher:{PASSWORD}"
        home.done("connect", "prod", *access, "--allow-maintenance")

        for command in (["defrag", "all"], ["transfer"]):
            home.done(*command, "--user", f"root:{PASSWORD}")
            assert "permission denied" in home("defrag", "all").stderr
        Cluster("prod").log_in_supervisor("root", PASSWORD).client.call(
            "snapshot.save", path=str(tmp_path / "one.db")
        )
        with pytest.raises(ClusterError, match="permission denied"):
            home.client("prod").call("snapshot.save", path=str(tmp_path / "two.db"))


def test_new_supervisor_acts_as_its_user_and_not_as_its_certificate(tmp_path):
    with (
        Staging(tmp_path / "etcd", 1, tls=True, flags=["--bcrypt-cost=12"]) as staging,
        operator_of(staging, tmp_path) as home,
    ):
        add_users(staging)
        access = "--endpoints", staging.endpoint("a"), "--user", f"watcher:{PASSWORD}"

        home.done("connect", "prod", *access)

        with pytest.raises(ClusterError, match="permission denied"):  # the certificate is root's
            home.client("prod").call("snapshot.save", path=str(tmp_path / "backup.db"))


def test_commands_of_a_target_file_neither_show_nor_inherit_the_password(tmp_path):
    with Staging(tmp_path / "etcd", 1) as staging, operator_of(staging, tmp_path) as home:
        add_users(staging)
        home.environment |= {"PW": PASSWORD, "ETCDCTL_USER": f"root:{PASSWORD}"}
        check = f"env >{tmp_path}/environment; {staging.service('a')} check"
        start = "echo '${PW}' >&2; exit 3"
        commands = {"via": "local", "sudo": False, "check": check, "start": start}
        file = staging.target({"a": commands}, user="root", password="${PW}")
        home.done("connect", "prod", "--target", str(file), "--allow-maintenance")
        names = {line.partition("=")[0] for line in (tmp_path / "environment").read_text().split()}
        assert names & {"PW", "ETCDCTL_USER", "PATH"} == {"PATH"}

        failed = home("restart", "a", "--rolling", "--force")

        assert "echo '(hidden)'" in failed.stderr
        assert PASSWORD not in failed.stderr
        files = [*tmp_path.glob("data/**/*"), *home.runtime.rglob("*"), tmp_path / "environment"]
        assert not [e for e in files if e.is_file() and PASSWORD.encode() in e.read_bytes()]


@pytest.mark.parametrize("entrance", ["leader", "follower", "balancer"])
def test_peers_report_on_members_behind_one_endpoint(tmp_path, entrance):
    with (
        Staging(tmp_path / "etcd", flags=HIDDEN) as staging,
        operator_of(staging, tmp_path) as home,
    ):
        leader, (follower, lost) = staging.leader(), followers_of(staging)
        names = {"leader": [leader], "follower": [follower], "balancer": staging.names}[entrance]
        with Tunnel(*(address(staging, name) for name in names)) as tunnel:
            assert home.document("health", "--endpoints", tunnel.endpoint)["state"] == "healthy"
            home.done("connect", "prod", "--endpoints", tunnel.endpoint, "--allow-maintenance")

            assert await_health(home, "healthy")["may_fail"] == 1
            assert Cluster("prod").endpoints == [tunnel.endpoint]
            assert home.document("leader")["name"] == leader
            Cluster("prod").kv.put("key", "value")
            assert Cluster("prod").save_snapshot(tmp_path / "backup.db")["keys"] == 1
            staging.run(lost, "pause")
            assert Cluster("prod").health()["state"] == "degraded"
            assert home.document("health", "--endpoints", tunnel.endpoint)["state"] == "degraded"
            staging.run(lost, "kill")
            await_health(home, "degraded", f"{lost} silent")


@pytest.mark.skipif(not shutil.which("traefik"), reason="needs traefik")
def test_load_balancer_that_chooses_a_member_for_each_request(tmp_path):
    with ExitStack() as stack:
        staging = stack.enter_context(Staging(tmp_path / "etcd", flags=HIDDEN))
        home = stack.enter_context(operator_of(staging, tmp_path))
        endpoint = start_balancer(staging, home, stack, has_pages=False)
        lost = followers_of(staging)[0]
        home.done("connect", "prod", "--endpoints", endpoint, "--allow-maintenance")

        home.done("wait", "healthy", "--for", "6s")
        assert home("defrag", "all").returncode == 6
        for fault in ("pause", "kill"):
            staging.run(lost, fault)
            assert reasons_of(Cluster("prod").health()) == {f"{lost} unseen"}


@pytest.mark.skipif(not shutil.which("traefik"), reason="needs traefik")
def test_old_metrics_behind_a_load_balancer_do_not_make_a_member_healthy(tmp_path):
    with ExitStack() as stack:
        staging = stack.enter_context(Staging(tmp_path / "etcd", flags=HIDDEN))
        home = stack.enter_context(operator_of(staging, tmp_path))
        endpoint = start_balancer(staging, home, stack, has_pages=True)
        lost = followers_of(staging)[0]
        home.done("connect", "prod", "--endpoints", endpoint)
        home.done("wait", "healthy", "--for", "12s")
        began = time.monotonic()
        assert Cluster("prod").health()["state"] == "healthy"
        assert time.monotonic() - began < 5

        staging.run(lost, "pause")

        assert reasons_of(Cluster("prod").health()) in ({f"{lost} unseen"}, {f"{lost} silent"})
        assert f"; {lost} " in home("wait", "healthy", "--timeout", "8s").stderr
        assert len(Cluster("prod").history()) == 1


def start_balancer(staging, home, stack, *, has_pages):
    """Return the endpoint of a proxy that chooses a member for each request."""
    servers = [{"url": each.replace("http", "h2c")} for each in staging.endpoints]
    pages = [{"url": each} for each in staging.endpoints]
    routers = {"grpc": {"rule": "PathPrefix(`/etcdserverpb`)", "service": "grpc"}}
    if has_pages:
        routers["pages"] = {"rule": "PathPrefix(`/`)", "service": "pages"}
    services = {
        "grpc": {"loadBalancer": {"servers": servers}},
        "pages": {"loadBalancer": {"servers": pages}},
    }
    file, endpoint = home.directory / "routes.yaml", f"127.0.0.1:{free_block(1)}"
    file.write_text(json.dumps({"http": {"routers": routers, "services": services}}))
    flags = f"--entrypoints.etcd.address={endpoint}", f"--providers.file.filename={file}"
    traefik = subprocess.Popen(["traefik", "--global.checknewversion=false", *flags])
    stack.callback(stack.enter_context(traefik).kill)
    until(lambda: home("health", "--endpoints", endpoint).returncode == 0, deadline_s=30)
    return endpoint


def test_slow_links_to_the_supervisor_are_not_late_heartbeats(tmp_path):
    with ExitStack() as stack:
        staging = stack.enter_context(Staging(tmp_path / "etcd", flags=HIDDEN))
        home = stack.enter_context(operator_of(staging, tmp_path))
        tunnels = [stack.enter_context(Tunnel(address(staging, name))) for name in staging.names]
        home.done("connect", "prod", "--endpoints", ",".join(each.endpoint for each in tunnels))
        home.done("wait", "healthy", "--heartbeat-max", "100ms")

        for tunnel, delay_s in zip(tunnels, (0.4, 0.15, 0.0), strict=True):
            tunnel.delay_s = delay_s
        home.done("wait", "healthy", "--for", "5s")

        found = [Cluster("prod").health(heartbeat_max="100ms") for _ in range(6)]
        assert [health["reasons"] for health in found] == [[]] * 6


def test_slow_link_between_members_is_late(tmp_path):
    with at_home(tmp_path) as home, Cluster.up(3, ephemeral=True, engine="etcd") as real:
        slow = real.followers[0].name
        home.done("connect", "prod", "--endpoints", real.endpoints[0])

        real.link(f"leader-{slow}", delay="80ms")

        for source in (["-c", "prod"], ["--endpoints", real.endpoints[0]]):
            health = home.document("health", "--heartbeat-max", "100ms", *source)
            assert reasons_of(health) == {f"{slow} late"}


def test_endpoints_of_two_clusters_are_an_error(tmp_path):
    with (
        Staging(tmp_path / "one", 1) as one,
        Staging(tmp_path / "two", 1) as two,
        at_home(tmp_path) as home,
    ):
        for command in (["connect", "prod"], ["health"]):
            error = home.document(*command, "--endpoints", ",".join(one.endpoints + two.endpoints))
            assert (error["exit"], "different cluster" in error["message"]) == (2, True)
        home.done("status", "--endpoints", one.endpoint("a"))
        assert not [*tmp_path.glob("data"), *home.runtime.iterdir()]

        home.done("connect", "prod", "--endpoints", one.endpoint("a"))
        assert home("connect", "prod", "--endpoints", two.endpoint("a")).returncode == 7


def test_hint_leads_to_a_cluster_that_has_replaced_the_connected_one(tmp_path):
    port = free_block(3)
    with at_home(tmp_path) as home:
        connect = "connect", "prod", "--endpoints", f"127.0.0.1:{port}"
        with Cluster.up(3, ephemeral=True, port_base=port):
            home.done(*connect)
            home.done("wait", "healthy", "--for", "8s", "-c", "prod")
        with Cluster.up(3, ephemeral=True, port_base=port):

            def specific_hints():
                reasons = Cluster("prod").health()["reasons"][:1]
                return [each["hint"] for each in reasons if not each.get("symptom")]

            (hint,) = until(specific_hints, deadline_s=30)

            assert home("kv", "put", "key", "value", "-c", "prod").returncode == 6
            exported = home("env", "-c", "prod")
            assert (exported.returncode, "=127.0.0.1:0" in exported.stdout) == (6, True)
            for ask in (Cluster("prod").env, lambda: Cluster("prod").endpoints):
                with pytest.raises(Degraded, match="no member responds"):
                    ask()
            assert "healthy" in home.done(*hint.partition("conclave ")[2].split())


def test_single_member_is_restarted_only_by_force(tmp_path):
    with Staging(tmp_path / "etcd", 1) as staging, operator_of(staging, tmp_path) as home:
        home.done("connect", "prod", "--target", str(staging.target()), "--allow-maintenance")
        pids = {staging.pid("a")}

        assert home("restart", "all", "--rolling").returncode == 6
        for _ in range(4):
            home.done("restart", "all", "--rolling", "--force")
            pids.add(staging.pid("a"))

        assert len(pids) == 5


def test_supervisor_follows_changes_of_the_members(tmp_path):
    with at_home(tmp_path) as home, Cluster.up(3, ephemeral=True, engine="etcd") as real:
        home.done("connect", "prod", "--endpoints", real.endpoints[0])

        def voters():
            return {e["name"]: e["voter"] for e in await_health(home, "healthy")["members"]}

        added = real.add(learner=True)
        until(lambda: voters() == {"n1": True, "n2": True, "n3": True, "n4": False})
        assert "a voter" in home.document("health", "--endpoints", real.endpoints[3])["hint"]
        added.promote()
        real.remove("n1")
        until(lambda: voters() == {"n2": True, "n3": True, "n4": True})
        home.done("down", "-c", "prod")
        home.done("connect", "prod")

        assert voters() == {"n2": True, "n3": True, "n4": True}


def test_hint_for_a_full_database_works(tmp_path):
    flags = ["--quota-backend-bytes=2000000"]
    with Staging(tmp_path / "etcd", flags=flags) as staging, operator_of(staging, tmp_path) as home:
        home.done("connect", "prod", "--endpoints", staging.endpoint("a"), "--allow-maintenance")
        with staging.client() as client, suppress(CallFailed):
            for _ in range(1_000):
                client.put(rpc.PutRequest(key=b"key", value=bytes(100_000)))
        (reason,) = await_health(home, "degraded", "cluster alarm")["reasons"]
        staging.await_service()
        with staging.client() as client:
            names = {each.ID: each.name for each in client.members()}
            alarms = [{"member": names[e.memberID], "alarm": "NOSPACE"} for e in client.alarms()]
        before = position_of(staging)
        assert (
            sorted(Cluster("prod").client.alarm_list()["alarms"], key=str)
            == sorted(alarms, key=str)
            != []
        )
        assert position_of(staging) == before

        freed = home.shell(reason["hint"].replace("repair", "repair --yes"))

        assert freed.returncode == 0, freed.stderr
        home.done("kv", "put", "key", "value")


@needs("kube-apiserver", "kubectl")
def test_kubectl_works_while_the_guides_script_maintains_kubeadms_etcd(tmp_path):
    flags = NO_LOSS, "--listen-metrics-urls=http://127.0.0.1:2381"
    with ExitStack() as stack:
        staging = stack.enter_context(Staging(tmp_path / "etcd", tls=True, flags=flags))
        home = stack.enter_context(operator_of(staging, tmp_path))
        kubectl = start_api_server(staging, tmp_path, stack)
        home.done(
            "connect", "prod", "--target", str(staging.target(tls=TLS)), "--allow-maintenance"
        )
        pids, writes = {*map(staging.pid, staging.names)}, []

        script = home.start_shell(f"sh {MAINTAIN} {tmp_path}")
        while script.poll() is None:
            writes.append(kubectl("create", "configmap", f"map-{len(writes)}"))

        assert script.returncode == 0, script.communicate()
        assert pids.isdisjoint(map(staging.pid, staging.names))
        # etcd's leader refuses writes while it hands over the leadership, which happens once.
        failed = [each.stderr.rpartition(" = ")[2] for each in writes if each.returncode]
        assert failed in ([], ["raft proposal dropped\n"])
        created = kubectl("get", "configmaps", "-o", "name").stdout.count("/map-")
        assert created == len(writes) - len(failed) > 3


def start_api_server(staging, directory, stack):
    """Return a function that runs kubectl."""
    port, tls = free_block(1), staging.certificates
    (directory / "tokens").write_text("token,admin,1,system:masters\n")
    flags = {
        "etcd-servers": ",".join(staging.endpoints),
        "etcd-cafile": staging.tls.cacert,
        "etcd-certfile": staging.tls.cert,
        "etcd-keyfile": staging.tls.key,
        "bind-address": "127.0.0.1",
        "advertise-address": "127.0.0.1",
        "endpoint-reconciler-type": "none",
        "secure-port": port,
        "tls-cert-file": tls / "server.crt",
        "tls-private-key-file": tls / "server.key",
        "token-auth-file": directory / "tokens",
        "service-account-issuer": "test",
        "service-account-key-file": tls / "server.crt",
        "service-account-signing-key-file": tls / "server.key",
    }
    environment = {"PATH": SEARCH_PATH, "HOME": str(directory), "KUBECONFIG": os.devnull}
    command = ["kube-apiserver", *(f"--{name}={value}" for name, value in flags.items())]
    server = subprocess.Popen(command, env=environment)
    stack.callback(stack.enter_context(server).kill)
    access = [f"--server=https://127.0.0.1:{port}", f"--certificate-authority={tls}/ca.crt"]

    def kubectl(*words):
        line = ["kubectl", *access, "--token=token", *words]
        return subprocess.run(line, env=environment, capture_output=True, text=True, timeout=60)

    until(lambda: kubectl("get", "namespace", "default").returncode == 0, "the API server", 60)
    return kubectl
