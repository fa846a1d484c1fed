"""What a search runs: the scenario, its points, and a fault for each run. Pure."""
