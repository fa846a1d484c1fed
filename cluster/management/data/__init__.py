"""The commands for the data of a cluster: backups, saved states, recovery and maintenance."""
