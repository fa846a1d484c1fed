"""Snapshot files: the choice of the member, the save, and the checks when one is read."""
