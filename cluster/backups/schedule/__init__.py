"""The scheduled backups of a running cluster: when they are taken, and how long they stay."""
