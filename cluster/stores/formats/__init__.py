"""Reads and creates the stores of members without their processes, for each engine.

interface  `Stores`, and the description of a store's contents
own        the stores of conclave's nodes
etcd       the data directories of real etcds
saved      the stores of conclave's nodes from a saved state
"""
