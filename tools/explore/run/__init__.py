"""One run of a search: a new cluster, the services, the steps, and at most one fault."""
