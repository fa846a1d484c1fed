"""Builds the configuration of one node from that of the cluster. No file is changed."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from conclave.cluster.model.names import node_number
from conclave.cluster.settings.audience import client_audience
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, Identity
from conclave.cluster.settings.limits import ANY_ORIGIN
from conclave.cluster.settings.reach import LOCAL, Reach
from conclave.node.config import Limits, MemberSpec, NodeConfig, Ticks
from conclave.node.options.settings import SETTINGS
from conclave.node.peers.addresses import socket_url
from conclave.transport.tls import ServerFiles

LOG_ENTRIES_KEPT_MAX = 5_000
"""Entries kept for slow followers when the log is compacted, as in etcd."""
LOG_ENTRIES_HELD = 100_000
"""Entries kept at most for a follower that is catching up, unless `snapshot_count` is higher."""


@dataclass(frozen=True, slots=True)
class NodeResources:
    """A node's client port and status page (its figures in shared memory), held by the
    supervisor."""

    port: int
    page_path: str
    reach: Reach = LOCAL
    """Where clients elsewhere reach the port."""


def node_config(
    config: ClusterConfig,
    identity: Identity,
    paths: ClusterPaths,
    shared: dict[str, NodeResources],
    name: str,
    *,
    faults_path: str = "",
    bootstrap: bool,
    own_token: str,
    campaign_first: bool,
    tls: ServerFiles | None = None,
) -> NodeConfig:
    """The configuration of node `name`.

    Args:
        shared: resources of every node of the cluster, by name.
        faults_path: shared document with the faults of all nodes.
        bootstrap: the node has never run, so an empty data directory is expected.
        own_token: token by which the node recognises its supervisor.
        campaign_first: there is no leader, and this node may start an election at once.
        tls: certificate files of the nodes; None = TLS is off.
    """
    return NodeConfig(
        cluster_id=identity.cluster_id,
        member_id=identity.member_id(name),
        members=_members(config, identity, paths, shared, "http" if tls is None else "https"),
        data_directory=str(paths.database(name)),
        run_directory=str(paths.run_directory),
        log_path=str(paths.log(name)),
        page_path=shared[name].page_path,
        faults_path=faults_path,
        bootstrap=bootstrap,
        # The supervisor creates all stores from a snapshot. A node that lacks its own gets a copy.
        join=identity.changed or bool(config.seed_path),
        own_token=own_token,
        unsafe_no_fsync=config.unsafe_no_fsync,
        campaign_first=campaign_first,
        tls=tls,
        listen=shared[name].reach.addresses,
        guests_only=shared[name].reach.guests_only,
        audience=client_audience(config),
        shared_memory=config.transport == "shared-memory",
        ticks=node_ticks(config),
        repeat_lost_requests=config.leader_loss == "fast",
        limits=node_limits(config),
        page_origins=config.page_origins(),
    )


def node_ticks(config: ClusterConfig) -> Ticks:
    """Raft's timeouts, and whether a closed connection counts.

    etcd counts time in whole heartbeat intervals, and the one in which its leader dies counts too.
    So it waits for half an interval less on average.
    """
    fast = config.leader_loss == "fast"
    heartbeat, election = config.heartbeat_ticks, config.election_ticks
    return Ticks(
        tick_ms=config.tick_ms,
        heartbeat=heartbeat,
        election=election if fast else max(3 * heartbeat, election - heartbeat // 2),
        campaign_on_disconnect=fast,
    )


def node_limits(config: ClusterConfig) -> Limits:
    """The user's settings, and what follows from them."""
    chosen = {name: getattr(config, name) for name in SETTINGS}
    # `page_origins` limits the pages further.
    chosen["cors"] = ",".join(config.origins()) or ANY_ORIGIN
    return Limits(
        **chosen,
        log_entries_kept=min(LOG_ENTRIES_KEPT_MAX, config.snapshot_count // 2),
        log_entries_held_max=max(LOG_ENTRIES_HELD, config.snapshot_count),
    )


def _members(
    config: ClusterConfig,
    identity: Identity,
    paths: ClusterPaths,
    shared: dict[str, NodeResources],
    scheme: Literal["http", "https"],
) -> tuple[MemberSpec, ...]:
    return tuple(
        MemberSpec(
            id=member,
            name=name,
            client_host=config.host,
            client_port=shared[name].port,
            client_scheme=scheme,
            peer_urls=(socket_url(str(paths.public_directory), member),),
            advertised_urls=advertised_urls(name, shared[name], scheme),
        )
        for name, member in identity.members
    )


def advertised_urls(name: str, shared: NodeResources, scheme: str) -> tuple[str, ...]:
    """The URL for clients elsewhere; () = there are none."""
    endpoint = shared.reach.endpoint(node_number(name), shared.port)
    return (f"{scheme}://{endpoint}",) if endpoint else ()
