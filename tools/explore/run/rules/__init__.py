"""The rules of a run. Pure: each gets what the run has seen so far, and returns what to do next.

limits    how long each wait may take
step      retry a step, go on, or fail
evidence  why a test has failed; `failed_test` adds the user's patterns and the report's words
course    whether a program has repeated a request, gone on, or stopped
election  whether a controller has lost its Lease
service   wait for a service to be ready, and for its one leader
start     wait for a process that is still starting
objects   wait for the objects of Kubernetes, accept them, or fail
"""
