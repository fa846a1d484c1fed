"""The rules of a run. Pure: each gets what the run has seen so far, and returns what to do next.

limits    how long each wait may take
step      retry a step, go on, or fail
service   wait for a service to be ready, and for its one leader
start     wait for a process that is still starting
objects   wait for the objects of Kubernetes, accept them, or fail
"""
