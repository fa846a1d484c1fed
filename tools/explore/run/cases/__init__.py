"""Performs the cases of properties in a run. `properties/` has their actions and their checks.

tester      performs the cases of one run, one after the other, or creates a changed sample
reactions   sends the requests of an action, and observes the controller's reaction
pace        how long such a wait has to be
shortcut    ends the wait after a change of a field early, and skips the rollout
delivery    whether the controller has received a change
troubles    the signs that the controller could not finish its reaction
reach       how far it has got nevertheless
"""
