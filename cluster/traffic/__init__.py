"""Processes that carry the connections of others: the proxy, and the relay.

    service ──► proxy: record → permit → inject → forward ──► a member, or kube-apiserver

The *proxy* understands each request. It carries the traced services of a cluster, and all programs
of a target. The *relay* sees only bytes, and applies link faults for real etcds.

    taps, proxy_process      the supervisor's side: the ports, and the proxy's process
    control_plane            the supervisor's side: where the API server is
    plan                     what the supervisor tells the proxy
    proxy, connection        the process with its ports; one connection through it
    child_main               the first code of that process
    gate                     admits or refuses each new connection
    contexts                 the proxy's certificates
    delivery                 sends the request that a trap has kept
    etcd_grpc, etcd_json     turn bytes into calls, and back
    json_body                splits an open request of etcd_json into messages
    kube_api, kubernetes/    the same for Kubernetes' API
    kube_ends                the two ends of its calls
    kube_websocket           those of a watch over a WebSocket
    http_connection          the part of HTTP/1.1 that etcd_json and kube_api share
    call, chain/             a call is the same in all protocols; the stages that it passes
    kube_call                what the stages know about a call to Kubernetes
    writes/                  the digest of a write, and whether it has changed the store
    relay, relay_connection  the relay
"""
