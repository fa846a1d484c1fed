"""Turns failed checks and exceeded limits into findings, each with its fault and node. Pure.

origin      names the fault of a moment, or says that it is not known
violation   lost writes, broken guarantees, dead services and failed commands
limit       exceeded limits of the cluster and of services
"""
