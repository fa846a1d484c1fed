"""Decides which runs a search needs, and what their results mean. Pure.

baseline   repeats the first clean run until its steps wait for the services' start
confirm    turns the results of the runs with one fault into a verdict
idle       the clean runs that show that time alone is not the cause of a failure
task       the state of one planned run
sweeps     puts several faults into one run, to find the suspects sooner
suspects   decides which suspect is confirmed next
schedule   decides which run comes next: a sweep, the survey, or a confirmation
"""
