"""Formats JSON documents as text for a terminal. All modules are pure, except `log_view`."""
