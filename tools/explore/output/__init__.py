"""Reads the output of a test that has failed. Pure.

lines      what one line is: a log entry, a frame, or a runner's summary
messages   groups the lines into messages
spellings  how clients write the errors that faults cause
reading    decides whether the messages show the injected error, or a wrong result

A test's exit code says whether it has failed. Nothing here can turn a failure into a pass.
"""
