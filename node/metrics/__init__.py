"""The figures of a member: counters, status, status page and events.

counters        counters, histograms and recent samples of a member
event_log       writes the events of a node to its log file and sends them to the supervisor
heartbeat_log   the last heartbeats to one peer, each with its response
status          the status of a member: plain values that `node.member` creates and `node.api`
                shows
status_page     the status page of a node
totals          the totals on a status page
"""
