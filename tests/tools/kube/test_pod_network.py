"""The pure parts of the pods' network: packets, endpoints and DNS records."""

import asyncio
import struct
from socket import IPPROTO_TCP, IPPROTO_UDP, inet_aton

import pytest
from hypothesis import given
from hypothesis import strategies as st

from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.stand_in.pod_network import failures, packets
from conclave.tools.kube.stand_in.pod_network.packets import Flow
from conclave.tools.kube.stand_in.pod_network.records import targets_of, zone_of


def word_sum(data):
    """The algorithm of RFC 1071. Data with a valid checksum gives 0xFFFF."""
    total = sum(word for (word,) in struct.iter_unpack("!H", data + bytes(len(data) % 2)))
    while total > 0xFFFF:
        total = (total & 0xFFFF) + (total >> 16)
    return total


def packet(protocol, payload):
    return struct.pack("!B8xB2x", 0x45, protocol) + bytes([198, 18, 0, 1, 10, 0, 0, 9]) + payload


@given(st.sampled_from([IPPROTO_TCP, IPPROTO_UDP]), st.binary(min_size=20, max_size=300))
def test_translated_packet_has_the_flow_its_data_and_a_valid_checksum(protocol, payload):
    flow = Flow(protocol, "198.18.0.1", 40_000, "198.18.0.2", 8080)

    found = packets.with_flow(packet(protocol, payload), flow)

    assert (packets.flow_of(found), found[40:]) == (flow, payload[20:])
    assert (
        word_sum(found[12:20] + struct.pack("!HH", protocol, len(payload)) + found[20:]) == 0xFFFF
    )


@pytest.mark.parametrize("size", [0, 19, 20, 37])
def test_incomplete_packet_has_no_flow(size):
    assert packets.flow_of(packet(IPPROTO_TCP, bytes(20))[:size]) is None


def test_refusal_goes_to_the_source_and_quotes_the_ports():
    sent = packet(IPPROTO_TCP, bytes(range(40)))

    found = packets.refusal_of(sent, "10.0.0.1", packets.Unreachable.PORT)

    assert found[12:22] == inet_aton("10.0.0.1") + inet_aton("198.18.0.1") + bytes([3, 3])
    assert (found[28:], word_sum(found[20:])) == (sent[:28], 0xFFFF)


def pod(number, ready="True", namespace="shop", **metadata):
    name = f"db-{number}"
    container = {"ports": [{"name": "sql", "containerPort": 5432}]}
    return {
        "metadata": {"name": name, "namespace": namespace, "labels": {"app": "db"}, **metadata},
        "spec": {"containers": [container], "hostname": name, "subdomain": "db"},
        "status": {
            "podIP": f"198.18.0.{number}",
            "conditions": [{"type": "Ready", "status": ready}],
        },
    }


def service(name="db", **spec):
    ports = [{"name": "sql", "protocol": "TCP", "port": 80, "targetPort": "sql"}]
    usual = {"selector": {"app": "db"}, "ports": ports, "clusterIP": "None"}
    return {"metadata": {"name": name, "namespace": "shop"}, "spec": usual | spec}


PODS = [pod(2), pod(1), pod(3, "False"), pod(4, deletionTimestamp="now"), pod(5, namespace="other")]


@pytest.mark.parametrize(
    ("spec", "protocol", "numbers"),
    [
        ({}, "TCP", [1, 2]),
        ({}, "UDP", []),
        ({"publishNotReadyAddresses": True}, "TCP", [1, 2, 3, 4]),
        ({"selector": None}, "TCP", []),
    ],
)
def test_service_leads_to_its_ready_pods(spec, protocol, numbers):
    found = list(targets_of(service(**spec), protocol, 80, PODS))

    assert found == [(f"198.18.0.{each}", 5432) for each in numbers]


@pytest.mark.parametrize(
    ("name", "kind", "values"),
    [
        ("db.shop.svc", "A", ["198.18.0.1", "198.18.0.2"]),
        ("db-2.db.shop.svc", "A", ["198.18.0.2"]),
        ("db-3.db.shop.svc", "A", []),
        ("front.shop.svc", "A", ["10.0.0.9"]),
        ("198-18-0-3.shop.pod", "A", ["198.18.0.3"]),
        ("alias.shop.svc", "CNAME", ["front.shop.svc.cluster.local."]),
        ("_sql._tcp.front.shop.svc", "SRV", ["0 100 80 front.shop.svc.cluster.local."]),
        (
            "_sql._tcp.db.shop.svc",
            "SRV",
            [f"0 100 5432 db-{each}.db.shop.svc.cluster.local." for each in (1, 2)],
        ),
    ],
)
def test_zone_has_the_records_of_kubernetes(name, kind, values):
    alias = service("alias", type="ExternalName", externalName="front.shop.svc.cluster.local")
    zone = zone_of([service(), service("front", clusterIP="10.0.0.9"), alias], PODS)

    records = zone.get(f"{name}.cluster.local", [])

    assert [each.value for each in records if each.kind == kind] == values


def test_name_that_a_later_search_domain_resolves_is_not_a_failure(tmp_path):
    files = PlaneFiles(tmp_path)
    files.stand_ins.mkdir(parents=True)
    path = failures.failures_path(files, "operator")

    async def look_up():
        kept = failures.Failures(path, "shop")
        kept.take_lookup("db.other.svc.shop.svc.cluster.local", is_found=False)
        kept.take_lookup("db.other.svc.cluster.local", is_found=True)
        kept.take_lookup("missing.shop.svc.cluster.local", is_found=False)
        while not path.exists():
            await asyncio.sleep(failures.WRITE_S)

    asyncio.run(look_up())

    assert [each.host for each in failures.read_failures(files, "operator")] == ["missing"]
