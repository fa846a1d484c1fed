"""Carries out drills on a cluster, and undoes their faults.

runner                               runs one drill; read it first
batch, weakness                      run several drills; the ready-made drills for a service
script                               drills in Python
preflight                            refuses a drill that cannot work on its cluster
cluster, kubernetes                  the cluster and the control plane
services, service_health             the user's services, and whether they serve
service_log, service_trace, leases   their logs, traces and leases
recorded_run, injections             record the load, the environment and the executed steps
footprint                            the resources that a cluster uses
secret                               keeps secrets out of the recording
watchdog                             ends a drill early
undo                                 runs the steps of `always`
rejudge                              saves a recording, and checks it again
"""
