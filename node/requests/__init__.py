"""Client requests from their arrival until they are answered.

lease_requests   serves LeaseKeepAlive and LeaseTimeToLive on any member
member_changes   adds, removes and promotes members
proposals        tracks each write request of this member's clients from its arrival until its
                 entry is applied
reads            linearizable reads: many waiting readers share one read index
transfers        requests to transfer leadership that wait for the new leader
"""
