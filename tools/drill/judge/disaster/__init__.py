"""Checks drills that lose disks, and give up writes on purpose.

epoch       splits the history at the rollbacks, so that the usual checks apply to each part
kept        checks the data that a rollback had to keep, and finds the writes that it gave up
cost        measures the downtime and the loss for the report, also those of services
"""
