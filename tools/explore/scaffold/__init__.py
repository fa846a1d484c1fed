"""Writes a first scenario for an operator: `conclave kube scenario`.

`project` finds the manifests, the program and the samples. `steps` proposes commands for each
sample, and `draft` keeps those that succeed with the running operator. `check` then sees
whether the operator is stuck.
"""
