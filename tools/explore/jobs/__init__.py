"""Performs runs side by side. A *job* has its own server and workspace, and one run at a time.

pool       the jobs and their threads
capacity   tells whether the `machine` has room for another job or run
trial      checks that two clean runs pass side by side, and `shared` names what they share
dispatch   gives the runs of a `schedule` to the jobs
"""
