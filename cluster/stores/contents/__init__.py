"""Finds out what the stores of a cluster contain. It changes none of them."""
