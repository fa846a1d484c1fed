"""Determines the member ID and cluster ID for `conclave-etcd`, and configures its node.

    data directory of a member          IDs from its `Record`
    --initial-cluster-state=new         IDs from the flags; refused if a running member says that
                                        this member has started before
    --initial-cluster-state=existing    IDs from a running member

Source: etcd server/etcdserver/bootstrap.go.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path

import msgspec

from conclave.node.config import MemberSpec, NodeConfig
from conclave.node.errors import ConfigError
from conclave.node.flags.errors import Refused
from conclave.node.flags.url import texts
from conclave.node.kernel import OF_MEMBER, refusal
from conclave.node.peers.addresses import Introduction, address_of
from conclave.node.peers.host_names import look_up, machine_id
from conclave.tools.etcd.data_directory import FORMAT, DataDirectory, Record
from conclave.tools.etcd.identity import (
    ClusterIdentity,
    check_members,
    check_new,
    joined_cluster,
    new_cluster,
    urls_key,
)
from conclave.tools.etcd.journal import Journal
from conclave.tools.etcd.settings import Settings
from conclave.transport.mesh.frame import Channel
from conclave.transport.mesh.mesh import MEMBER_LIST_QUERY
from conclave.transport.mesh.route import TLS, endpoint_of, socket_target, split_tls
from conclave.transport.mesh.tunnel.process import Tunnel, TunnelEnded
from conclave.transport.mesh.zeromq import ThreadsRefused, ask

ASK_SECONDS = 1.0
ASK_TLS_SECONDS = 2.0
SECURE = ("https:", "unixs:")
JOIN_SECONDS = 10.0
"""Time limit until the members agree that this one was added."""
PEERS_FROM = "0.10.0"
"""The oldest release of a peer. The `Introduction` of an older one lacks `origin`."""


def bootstrap(settings: Settings, journal: Journal) -> tuple[DataDirectory, Record]:
    """Lock the data directory, and find out the identity of its member.

    Raises:
        Refused: the directory must not be used, or the cluster cannot be found.
        OSError: the directory cannot be used.
    """
    if refused := refusal(OF_MEMBER):
        raise Refused(
            refused,
            "use Linux 5.3 or newer, and allow these calls in the container's seccomp profile",
        )
    data_dir = DataDirectory(settings.directory)
    with data_dir.naming_its_owner():
        if data_dir.is_of_etcd or data_dir.is_being_replaced or settings.force_new_cluster:
            from conclave.tools.etcd.procedures.start import run_procedures  # slow to load

            run_procedures(data_dir, settings, journal)
    data_dir.lock()
    if settings.generated_certs is not None and not settings.generated_certs.exists():
        from conclave.cluster.settings.certificate import make_certificates

        settings.generated_certs.parent.mkdir(mode=0o700, exist_ok=True)
        host = next(url.bind_host for url in settings.client_urls if url.secure)
        make_certificates(settings.generated_certs, settings.name, [host or "localhost"])
    _check_client_authorities(settings)
    record = data_dir.load()
    _prepare_peer_certificates(settings, record, journal)
    if settings.peers_on_network:
        _check_one_machine(settings, journal)
    facts = {"data-dir": str(settings.directory)}
    if record is not None:
        journal.write("info", "server has already been initialized", facts)
        if record.format < FORMAT:
            _check_releases(settings, record.identity, journal)
            data_dir.save(record)
    else:
        journal.write("info", "Initialize and start etcd server", facts)
        record = Record(identity=_new_identity(settings, journal), join=settings.existing)
        data_dir.save(record)
    ids = {
        "local-member-id": f"{record.identity.member_id:x}",
        "cluster-id": f"{record.identity.cluster_id:x}",
    }
    journal.write("info", "starting local member", ids)
    return data_dir, record


def node_config(settings: Settings, data_dir: DataDirectory, record: Record) -> NodeConfig:
    """Return the configuration of the node.

    Raises:
        Refused: the snapshot for a new cluster cannot be used.
    """
    snapshot = None if record.served or record.join else settings.snapshot
    identity = record.identity
    first = min(member.id for member in identity.members)
    # After a member has moved, its stored member list may have its old address. Advertised URLs
    # that differ from the listener belong to a proxy, or are left over from before the move.
    listening = [address_of([url.text]) for url in settings.peer_listen_urls]
    advertised = address_of(texts(settings.peer_urls))
    announced = advertised if advertised in listening else ""
    return NodeConfig(
        cluster_id=identity.cluster_id,
        member_id=identity.member_id,
        members=tuple(_specs(settings, identity)),
        data_directory=str(data_dir.database),
        announced_address=listening[0] if settings.announces_chosen_port else announced,
        peers_on_network=settings.peers_on_network,
        bootstrap=not record.served,
        seed_path=str(snapshot or ""),
        seed_digest=_digest_of(snapshot) if snapshot else "",
        origin=identity.origin,
        join=record.join,
        campaign_first=first == identity.member_id and not record.served and not record.join,
        tls=settings.tls,
        ticks=settings.ticks,
        limits=settings.limits,
    )


def _digest_of(snapshot: Path) -> str:
    from conclave.node.storage.restore import open_seed
    from conclave.node.storage.snapshot_formats import Unusable

    try:
        file = open_seed(snapshot)
    except Unusable as error:
        raise Refused(str(error), error.hint) from error
    except ConfigError as error:
        raise Refused(str(error), "use another backup") from error
    if not file.has_checksum:
        raise Refused(
            f"{snapshot} has no checksum, so its values cannot be verified",
            "use a file from snapshot save, or start on the directory that etcdutl snapshot "
            "restore --skip-hash-check makes of this one",
        )
    return file.digest


def _check_client_authorities(settings: Settings) -> None:
    if settings.tls is None or not settings.tls.trusted_ca_file:
        return
    from conclave.transport.tls.context import BadCertificate
    from conclave.transport.tls.usability import check_authorities

    try:
        check_authorities(settings.tls.trusted_ca_file)
    except BadCertificate as error:
        raise Refused(f"cannot use client TLS: {error}", "correct --trusted-ca-file") from error


def _prepare_peer_certificates(settings: Settings, record: Record | None, journal: Journal) -> None:
    """Generate the peer certificate if it is due, and check the files if the member uses TLS."""
    files = settings.peer_tls
    lists = [texts(urls) for urls in settings.members.values()]
    if record is not None and len(lists) < 2:  # a restart needs no --initial-cluster
        lists = [each.peer_urls for each in record.identity.members]
    dials_tls = len(lists) > 1 and any(url.startswith(SECURE) for urls in lists for url in urls)
    if not dials_tls and not any(url.secure for url in settings.peer_listen_urls):
        return
    from conclave.transport.tls.context import BadCertificate
    from conclave.transport.tls.usability import peer_problem

    generated = Path(files.server.cert_file).parent
    if files.self_signed and files.server.cert_file and not generated.exists():
        from conclave.cluster.settings.certificate import make_certificates

        generated.parent.mkdir(mode=0o700, exist_ok=True)
        hosts = [url.bind_host for url in settings.peer_listen_urls if url.host]
        make_certificates(generated, settings.name, hosts)
    try:
        problem = peer_problem(files)
    except BadCertificate as error:
        fix = (
            f"delete {generated}" if files.self_signed else "correct the --peer-* flag of the file"
        )
        raise Refused(f"cannot use peer TLS: {error}", fix) from error
    if problem is None:
        return
    if problem.remedy and dials_tls:
        raise Refused(f"cannot use peer TLS: {problem.text}", problem.remedy)
    facts = {"error": problem.text} | ({"hint": problem.remedy} if problem.remedy else {})
    journal.write("warn", "peers may reject this member's certificate", facts)


def _check_one_machine(settings: Settings, journal: Journal) -> None:
    """Refuse to join members that run on another machine, because their clocks differ."""
    if settings.name not in settings.members:
        return
    with closing(_tunnel(settings, journal)) as tunnel:
        machines = {each.machine for each in _introductions(_peer_addresses(settings), tunnel)}
    if machines - {"", machine_id()}:
        raise Refused(
            "a member in --initial-cluster is running on another machine",
            "run all containers of a cluster on one machine, or use etcd instead of conclave",
        )


def _check_releases(settings: Settings, identity: ClusterIdentity, journal: Journal) -> None:
    """Ask the running members before the data gets the present format, so that a refused member can
    start again with its own release.

    Raises:
        Refused: as `_introductions`.
    """
    others = [each.peer_urls for each in identity.members if each.id != identity.member_id]
    addresses = _peer_addresses(settings) if settings.name in settings.members else []
    with closing(_tunnel(settings, journal)) as tunnel:
        list(_introductions(addresses or _addresses_of(others, settings), tunnel))


def _specs(settings: Settings, identity: ClusterIdentity) -> Iterator[MemberSpec]:
    for member in identity.members:
        if member.id != identity.member_id:
            yield MemberSpec(
                id=member.id,
                name=member.name,
                client_host="",
                client_port=0,
                peer_urls=member.peer_urls,
            )
            continue
        yield MemberSpec(
            id=member.id,
            name=settings.name,
            client_host=settings.client_urls[0].bind_host,
            client_port=settings.client_urls[0].port,
            peer_urls=member.peer_urls,
            advertised_urls=texts(settings.advertised_urls),
        )


def _new_identity(settings: Settings, journal: Journal) -> ClusterIdentity:
    members, name = settings.members, settings.name
    if settings.existing:
        check_members(members, name)
        with closing(_tunnel(settings, journal)) as tunnel:
            return _join(settings, tunnel)
    identity = new_cluster(
        members, settings.token, name, settings.peer_urls, settings.peers_on_network
    )
    with closing(_tunnel(settings, journal)) as tunnel:
        for introduction in _introductions(_peer_addresses(settings), tunnel):
            check_new(identity, introduction)
    if settings.announces_chosen_port and len(identity.members) == 1:
        # The ID is still computed from the flags, so that it equals etcd's.
        url = settings.peer_listen_urls[0]
        own = replace(identity.members[0], peer_urls=(f"{url.scheme}://{url.address}",))
        return replace(identity, members=(own,))
    return identity


def _join(settings: Settings, tunnel: Tunnel) -> ClusterIdentity:
    """Find this member in a running cluster. A member that lags may not know it yet, so all members
    are asked repeatedly."""
    until = time.monotonic() + JOIN_SECONDS
    while True:
        refusal = Refused(
            "cannot fetch cluster info from peer urls: could not retrieve cluster information from "
            "the given URLs",
            "start the members listed in --initial-cluster; etcdctl member list shows their URLs",
        )
        for introduction in _introductions(_peer_addresses(settings), tunnel):
            try:
                return joined_cluster(
                    settings.members, settings.name, introduction, settings.peers_on_network
                )
            except Refused as error:
                refusal = error
        if time.monotonic() > until:
            raise refusal
        time.sleep(0.1)


def _peer_addresses(settings: Settings) -> list[str]:
    """Return the addresses of the other members of `--initial-cluster`, where a URL gives one."""
    own = urls_key(texts(settings.members[settings.name]))
    lists = [texts(urls) for urls in settings.members.values() if urls_key(texts(urls)) != own]
    return _addresses_of(lists, settings)


def _addresses_of(lists: Iterable[Iterable[str]], settings: Settings) -> list[str]:
    find = partial(look_up, on_network=settings.peers_on_network)
    return [address for urls in lists if (address := address_of(urls, find))]


def _tunnel(settings: Settings, journal: Journal) -> Tunnel:
    return Tunnel(settings.peer_tls, str(settings.directory), journal.write)


def _introductions(addresses: Iterable[str], tunnel: Tunnel) -> Iterator[Introduction]:
    """Yield what running members report about their cluster. Members that do not listen are
    skipped.

    Raises:
        Refused: a member's sockets belong to another account, or its response is invalid or of
            a release that cannot be in one cluster with this one.
    """
    for address in addresses:
        if not _listens(split_tls(address)[1]):
            continue
        try:
            answer = _ask(address, tunnel)
        except (ThreadsRefused, TunnelEnded) as error:
            raise Refused(str(error)) from error
        if answer:
            try:
                yield msgspec.json.decode(answer, type=Introduction)
            except msgspec.ValidationError as error:
                raise Refused(
                    f"the member at {address} runs a release of conclave before {PEERS_FROM}",
                    f"upgrade all members to {PEERS_FROM} first, or stop them all and start each "
                    "with this release",
                ) from error
            except msgspec.DecodeError as error:
                raise Refused(f"{address} did not respond as a cluster member") from error


def _ask(address: str, tunnel: Tunnel) -> bytes | None:
    """Ask one member for the member list. The reason for a failed handshake is logged."""
    if not address.startswith(TLS):
        return ask(endpoint_of(address, Channel.CONTROL), MEMBER_LIST_QUERY, ASK_SECONDS)
    path = tunnel.path_to(address)
    tunnel.wait_until_started()
    answer = ask(path, MEMBER_LIST_QUERY, ASK_TLS_SECONDS)
    tunnel.read_log()
    return answer


def _listens(address: str) -> bool:
    family, target = socket_target(address)
    try:
        with socket.socket(family) as probe:
            probe.settimeout(ASK_SECONDS)
            probe.connect(target)
    except PermissionError as error:
        raise Refused(
            f"the socket {target} of a member belongs to another user",
            "start conclave-etcd as the user that runs the other members",
        ) from error
    except OSError:
        return False
    return True
