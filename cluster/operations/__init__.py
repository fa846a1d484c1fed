"""Runs the long operations of a supervisor. `members`, `stores`, `backups` and `keys` use it.

    a handler ─► turns ─► worker ─► a function of the topic's `jobs`

turns           runs the operations one at a time
worker          runs a job in a child process
access          how a job reaches the members
requests        sends a request to the voters with `member_client`, and repeats it
upgrade         checks the release with which a member would start
caller          tells a handler whether its client still waits, and sends the progress
reconciliation  completes an operation that has recorded its intent (docs/adr/0047)
"""
