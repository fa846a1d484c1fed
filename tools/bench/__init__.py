"""The load generator of `conclave bench`.

endpoint          the endpoints that receive the load
errors            errors of measurements
kubernetes_load   sends the writes of a Kubernetes API server
load              a load generator for any etcd endpoint, based on conclave's HTTP/2 codec
plan              the plan of a measurement: workload, clients, keys, and duration
report            the results of a measurement, as value, JSON and text
watch_load        measures the time from a put to the events of its watchers
"""
