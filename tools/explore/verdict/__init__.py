"""Decides which runs a search needs, and what their results mean. Pure.

baseline   repeats the first clean run until its steps wait for the services' start
confirm    turns the results of the runs with one fault into a verdict
idle       the clean runs that show that time alone is not the cause of a failure
schedule   decides which run comes next: the survey, or a confirmation
"""
