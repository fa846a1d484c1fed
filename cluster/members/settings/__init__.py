"""Gives a running cluster other settings, one node at a time."""
