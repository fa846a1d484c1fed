"""Finds out when a Kubernetes control plane is idle: its controllers have finished their work.

Tests, drills and searches wait for this state. The Python API calls it *at rest*.

    look      decides whether the control plane is idle
    queues    finds pending work in the components' metrics
    delayed   finds pending work that no queue shows
    kinds     makes the garbage collector watch new kinds
    access    reads etcd and the components' HTTP pages for `look` and `kinds`
"""
