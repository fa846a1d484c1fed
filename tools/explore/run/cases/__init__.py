"""Performs the cases of properties in a run. `properties/` says what their results mean.

tester      performs the cases of one run, one after the other
changes     `updates`: changes a field and undoes that, or creates a sample with changed fields
deletions   `cleanup` and `repair`
restarts    `quiet`
reactions   waits for the controller's reaction to an action, and observes it
pace        how long such a wait has to be
troubles    the signs that the controller could not finish its reaction
"""
