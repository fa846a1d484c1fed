"""What a search runs: the scenario, its points, and a fault for each run. Pure.

catalog         all runs that the clean runs allow
choice          chooses the runs of a search, and their order
coverage        accounts for the requests and events of the clean runs
order           orders the runs of a search, so that those most likely to find a bug come first
patterns        gives the keys of the clean runs names that hold in the next run
planned_run     the plan of one run, which is one fault at one point, and its name
points          finds the points that all clean runs have in common
property_runs   names and orders the runs of the properties
scenario        builds the scenario of a search from a drill file, or from a command and its
                steps
selector        a *selector* names runs by their fault, step and key
writes          recognises the same write in each run, although the number of requests before it
                varies
"""
