"""Reads the output of a test that has failed. Pure.

lines      the format of one line: a log entry, a frame, or a runner's summary
messages   groups the lines into messages
spellings  how clients write the errors that faults cause
reading    decides by evidence between the injected error and a wrong result
doubts     chooses the messages for the report, and may make the decision unclear. It guesses

A test's exit code says whether it has failed. Nothing here can turn a failure into a pass.
"""
