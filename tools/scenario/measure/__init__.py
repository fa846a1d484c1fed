"""Records of a run: the leaders, pauses and exits of services, and rollbacks. Pure."""
