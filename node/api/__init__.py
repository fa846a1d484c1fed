"""The client port of a member: etcd's gRPC services, the JSON gateway, health and metrics.

server, port, handshake              accept connections, with or without TLS
connection, call, dispatch           turn bytes into gRPC calls, and pass them to handlers
service, member                      the table of handlers, and their interface to the member
kv, range_stream, watch, lease       the services for keys
auth, cluster, maintenance           the services for operators
lock, election, lock_waiters         locks and elections
health, reflection                   gRPC's own services
identity, request_checks, errors     the user of a call, its validation, and etcd's errors
http, browser, probe, debug          plain HTTP, its rules for web pages, and health checks
gateway, route, json_*               the JSON gateway
metrics, metrics_text                /metrics
call_metrics, timed_call             counters and durations of calls
callers, work_sample, first_key      the clients and keys that cause a member's work
intake, steps, work_queue, reading   split long work into short steps
wrong_answers                        injected errors in the responses to writes
"""
