"""The parts of the `schedule`. Pure.

source     what the three sources of runs have in common
own_runs   the runs of one task; `suspects` decides which suspect is confirmed next
sweeps     puts several faults into one run, to find the suspects sooner
batches    puts several cases into one run
ranks      the order of the runs
shares     divides a time limit among the faults and the properties
postponed  finds the runs that would hold up the survey
"""
