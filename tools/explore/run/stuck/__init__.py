"""Finds out how far the services get in the first clean run, and whether they are stuck.

`observer` reads objects, requests and logs into `facts`. The other modules are pure: `summary` puts
the facts into one line, and `signs` decides, with the help of `pods` and `connections`.
"""
