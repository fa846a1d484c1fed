"""The driver for the members that the supervisor runs, with its steps of the operations."""
