"""Reads what users configure: quantities, YAML, the options of a cluster, and services."""
