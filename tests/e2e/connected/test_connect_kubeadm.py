"""kubeadm's etcd loses disks under a kube-apiserver, and one command repairs it each time."""

import os
import signal
import time
from contextlib import ExitStack

import pytest

from tests.e2e.connected.test_connect_layouts import start_api_server
from tests.support.connected import NEEDS_HOSTS, await_health
from tests.support.control_plane import needs
from tests.support.etcd_choice import chosen_etcd
from tests.support.home import at_home
from tests.support.kubeadm_hosts import KubeadmHosts
from tests.support.polling import until

pytestmark = [pytest.mark.e2e, pytest.mark.long, NEEDS_HOSTS]
PODS = "get", "pods", "--output=custom-columns=NAME:.metadata.name,UID:.metadata.uid"


def lose_majority(hosts, home):
    """`a` returns as an empty cluster with the same IDs. If `c` asked for its vote before that,
    `c` would lead it, and no recovery would be needed."""
    home.done("transfer", "a")
    os.kill(hosts.pid("c"), signal.SIGSTOP)
    hosts.lose_disk("a", "b")
    hosts.await_service(["a"])
    os.kill(hosts.pid("c"), signal.SIGCONT)


@needs("kube-apiserver", "kubectl", "kubeadm")
def test_pods_outlast_the_loss_of_one_disk_and_then_of_two(tmp_path, record_property):
    with ExitStack() as stack:
        hosts = stack.enter_context(KubeadmHosts(tmp_path / "etcd", chosen_etcd().path))
        home = stack.enter_context(at_home(tmp_path))
        home.environment["CONCLAVE_CLUSTER"] = "prod"
        kubectl = start_api_server(hosts, tmp_path, stack)
        manifests = [hosts.manifest(name).read_bytes() for name in hosts.names]

        def create(*words):
            until(lambda: kubectl(*words).returncode == 0, " ".join(words), 60)

        def repair(*words):
            began_s = time.monotonic()
            with home.start(*words, "--yes") as command:
                output = command.communicate(timeout=300)
            assert command.returncode == 0, output
            record_property(f"{words[0]}_s", round(time.monotonic() - began_s, 1))
            await_health(home, "healthy")

        create("create", "serviceaccount", "default")
        for number in range(3):
            create("run", f"pod-{number}", "--image=none")
        connected = home(
            "connect", "prod", "--target", str(hosts.target_file()), "--allow-maintenance"
        )
        assert (connected.returncode, connected.stderr) == (0, "")
        pods = kubectl(*PODS).stdout
        assert pods.count("pod-") == 3

        hosts.lose_disk("b")
        repair("replace", "b")
        assert kubectl(*PODS).stdout == pods

        create("run", "pod-3", "--image=none")
        pods = kubectl(*PODS).stdout
        lose_majority(hosts, home)
        repair("recover")
        until(lambda: kubectl(*PODS).stdout == pods, "the same pods", 60)

        create("run", "pod-4", "--image=none")
        pods = kubectl(*PODS).stdout
        assert pods.count("pod-") == 5
        hosts.lose_disk("a")
        repair("replace", "a")
        until(lambda: kubectl(*PODS).stdout == pods, "the same pods", 60)
        assert [hosts.manifest(name).read_bytes() for name in hosts.names] == manifests
