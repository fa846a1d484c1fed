"""Finds out when a control plane has finished its work, for tests, drills and searches.

`look` decides whether it is *at rest*, and `delayed` finds the work that no queue shows. `kinds`
makes the garbage collector watch new kinds. All of them read through `access`.
"""
