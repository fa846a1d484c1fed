"""The client's side of the management socket, and the launcher."""
