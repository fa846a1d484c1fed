"""Records of a run: the leaders, pauses and exits of services, and rollbacks. Pure.

events     finds the pauses and the unexpected exits of services in the supervisor's events
leaders    finds the times in which a user's service had one leader, two leaders or none
rollback   the record of a *rollback*
span       a *span* is a period in which a service had one state, such as two leaders
"""
