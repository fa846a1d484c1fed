"""The supervisor's state: processes, readiness, leaders, health, status and metrics.

supervisor, table                 manage the node processes, and record each node
exit_cause, memory                why a node has exited, and the next command
readiness, leadership             the leader, the quorum, and whether the cluster is ready
catching_up, donor                the progress of a starting node, and the source of its data
health, tolerance, heartbeats     the rules of the health (pure)
health_warnings, health_disks     problems that do not affect clients yet
health_hints                      the next step of each reason and warning (pure)
health_monitor                    collects the input of the health, and records its changes
situation                         describes the health for `cluster.repair`
status, metrics                   the status document, and the Prometheus metrics
trend, last_outage, frame_totals  recent samples, the last outage, and counts of frames
"""
