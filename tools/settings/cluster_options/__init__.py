"""Options of `conclave up`. Drill files name the same options for a cluster of their own."""
