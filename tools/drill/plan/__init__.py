"""Draws random drills, reads drills in Python, and lists a drill's programs.

The file format and the steps are in `tools.scenario.plan`.

    chaos     draws the steps of a drill from a seed
    program   lists the programs of the user that a drill runs
    source    reads a drill in Python without running the file
"""
