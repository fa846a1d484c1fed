"""The entry to the operations on data, in the process of a command, a Python program or a drill."""
