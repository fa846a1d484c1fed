"""Performs runs side by side. A *job* has its own server and workspace, and one run at a time.

pool       the jobs and their threads
capacity   tells whether the `machine` has room for another job or run
shared     finds the files that jobs would share
trial      checks that two clean runs pass side by side
dispatch   gives the runs of a `schedule` to the jobs
"""
