"""Turns the recorded history of a run into figures and a verdict.

judge                          gives the verdict; read it first
run, untested                  the input of a verdict, and whether the run has tested anything
finding                        failed checks and exceeded limits, each with its fault
measure, budget                outages, rates and latencies, and their limits
leader_loss, failover          the times without a leader, and their parts
final_state, resolve_unknown   the result of each write
cause, lateness                causes outside of the drill, such as a busy machine
service, users, promise        measure the user's services
symptom, weakness              evaluate the ready-made drills for a service
excerpt                        the log lines that explain an outage
disaster                       drills that lose disks
"""
