"""The report of a drill, and the folders that keep reports.

archive    keeps each run in a folder named by time and drill, and finds them again
coverage   tells what a run has measured, and so which of its limits can be checked
document   the report of a drill
figures    the values of each fault, which both the budget and the views use
gravity    orders findings and runs, the worst first
replay     the types of a recorded run of a cluster, which the dashboard can replay
"""
