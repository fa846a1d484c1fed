"""Members in the image reach each other by name, on one machine only."""

import json
from threading import Thread

import pytest
import zmq

from conclave.node.flags.errors import Refused
from conclave.node.flags.flag import read
from conclave.node.flags.flag_table import FLAGS
from conclave.node.peers.addresses import address_of
from conclave.node.peers.host_names import HostNames, look_up
from conclave.tools.etcd.bootstrap import bootstrap
from conclave.tools.etcd.journal import Journal
from conclave.tools.etcd.settings import build_settings
from tests.support.polling import until


def test_host_counts_only_with_a_way_to_find_it():
    assert address_of(["http://etcd1:2380"]) == ""
    assert address_of(["http://etcd1:2380"], {"etcd1": "10.89.0.2"}.get) == "10.89.0.2:2380"
    assert (
        address_of(["https://etcd1:2380"], {"etcd1": "10.89.0.2"}.get) == "tls:etcd1@10.89.0.2:2380"
    )


def test_name_is_looked_up_in_the_background():
    names = HostNames()

    until(lambda: names.address("localhost") == "127.0.0.1")


def test_name_that_cannot_exist_has_no_address():
    assert look_up("a" * 70) == ""


def test_member_refuses_a_cluster_on_another_machine(tmp_path):
    with zmq.Context() as context, context.socket(zmq.ROUTER) as other:
        port = other.bind_to_random_port("tcp://127.0.0.1")
        answer = json.dumps(
            {"cluster_id": 1, "origin": 0, "members": [], "machine": "another"}
        ).encode()

        def introduce():
            if other.poll(60_000):
                other.send_multipart([other.recv_multipart()[0], answer])

        answering = Thread(target=introduce)
        answering.start()
        members = f"default=http://localhost:2380,b=http://127.0.0.1:{port}"
        flags = read([f"--data-dir={tmp_path}", f"--initial-cluster={members}"], {}, FLAGS)

        with pytest.raises(Refused, match="is running on another machine"):
            bootstrap(build_settings(flags, peers_on_network=True), Journal([], "info", "json"))
        answering.join()
