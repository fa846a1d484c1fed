"""Snapshot files: the choice of the member, and the save. `engine.snapshot_input` reads them.

newest       chooses the most current member
trust        finds the members whose data the others confirm
files        writes a snapshot, so that no other backup is lost
folder       finds the one snapshot among the files of another tool
compression  gzip
contents     a digest of the keys, by which two states are compared
"""
