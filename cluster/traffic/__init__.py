"""Processes that carry the connections of others: the proxy, and the relay.

    service ──► proxy: record → permit → inject → forward ──► a member

The *proxy* understands each request. It carries the traced services of a cluster, and all programs
of a target. The *relay* sees only bytes, and applies link faults for real etcds.

    taps, proxy_process      the supervisor's side: the ports, and the proxy's process
    plan                     what the supervisor tells the proxy
    proxy, connection        the process with its ports; one connection through it
    etcd_grpc, etcd_json     turn bytes into calls, and back
    call, chain/             a call is the same in both protocols; the stages that it passes
    relay, relay_connection  the relay
"""
