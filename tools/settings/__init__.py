"""Reads what users configure: quantities, the options of a cluster, and services."""
