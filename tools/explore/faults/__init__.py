"""The faults of a search, one in each module. `fault` is their interface, `table` their list."""
