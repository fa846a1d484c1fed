"""Lease expiry on the leader, and checkpoints of the remaining time.

checkpoint    schedules checkpoints of long leases
expiry        the leader's clock for leases
revocations   finds the leases whose revocation is in the leader's log, but is not applied on
              the leader yet
"""
