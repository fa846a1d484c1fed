"""Reads and creates the stores of members without their processes, for each engine."""
