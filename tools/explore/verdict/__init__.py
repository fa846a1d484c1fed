"""Decides which runs a search needs, and what their results mean. Pure.

baseline   repeats the first clean run until its steps wait for the services' start
rule       what a rule asks for, and what it decides
confirm    turns the results of the runs with one fault into a verdict
cases      does so for the case of a property; `updates` and `creations` find the wanted children
survey     takes cases that share their runs to a first decision
change     one value of one field, and the changes with which it can share a creation
findings   the failures that are known already
idle       the clean runs that show that time alone is not the cause of a failure
task       the state of one planned run
schedule   decides which run comes next; `queue/` has its parts
doubts     decides whether a property's failure is *unclear*
reasons    why a run has its outcome
"""
