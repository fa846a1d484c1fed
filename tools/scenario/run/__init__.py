"""Starts the cluster of a drill or a search, and executes its steps. Read `perform` first."""
