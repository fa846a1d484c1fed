"""The parts of `conclave snapshot` and `conclave recover`."""
