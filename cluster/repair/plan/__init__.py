"""Decides what to do about a cluster's problems. Pure.

situation   the facts that decide
choice      the next steps, and why conclave may not perform one
hints       the commands with which a person takes a step

health, causes ──► Situation ──► next_steps ──► Step ─┬─► hint        health, status, diagnose
                                                      └─► performed   repair, --auto-repair
"""
