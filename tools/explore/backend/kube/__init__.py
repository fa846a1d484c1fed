"""Runs on Kubernetes.

backend         the implementation of `run.backend`
control_plane   starts the control plane once, and restores it for each run
client          hides the events of earlier runs
comparison      waits until the objects are those of the clean runs (`objects/` compares them)
wait            one such wait, which reads the objects (`store`) and the requests (`activity`)
step_writes     tells whether a step that was retried has written its usual objects
elections       ends the Leases of a dead controller
"""
