"""Snapshot files: the choice of the member, the save, and the checks when one is read.

newest       chooses the most current member
trust        finds the members whose data the others confirm
files        writes a snapshot, so that no other backup is lost
compression  gzip
read         reads and checks the snapshot that a user names
contents     a digest of the keys, by which two states are compared
"""
