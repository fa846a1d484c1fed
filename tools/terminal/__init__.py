"""The terminal of a command: text views, `conclave top`, progress bar, streams and signals."""
