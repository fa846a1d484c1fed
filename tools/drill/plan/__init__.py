"""Draws random drills, reads drills in Python, and lists a drill's programs.

The file format and the steps are in `tools.scenario.plan`.
"""
