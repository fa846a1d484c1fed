"""Makes the result of a comparison `unclear`. Pure.

conditions  a false condition that only one of two runs has
ends        clean runs that end a step in different states
"""
