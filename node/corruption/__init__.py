"""Detects members whose state differs from the majority's.

running_digest   a running checksum over all applied entries and their effects
state_check      checks whether this member's state equals the majority's
"""
