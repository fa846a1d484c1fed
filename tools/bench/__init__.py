"""The load generator of `conclave bench`."""
