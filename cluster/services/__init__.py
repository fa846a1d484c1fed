"""Services: programs of the user that run beside the nodes, under the same supervisor.

services, stored    all services of a cluster, and `services.json`
group, replicas     a service as it was declared, and the creation of its replicas
service             one replica: its process, its ports and its status
container, compose  find a running container, or those of a compose project
published_port      finds the first port that a container publishes
relay               a TCP proxy between services, which a partition can cut
"""
