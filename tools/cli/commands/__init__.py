"""The click commands. `catalogue` lists them by topic.

NAME   defines `NAME_command`, which is `conclave NAME`
nodes  the commands that differ only in their options, such as `start`, `kill` and `replace`
"""
