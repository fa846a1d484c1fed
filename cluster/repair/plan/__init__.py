"""What to do about a cluster's problems. Pure.

health, causes ──► Situation ──► next_steps ──► Step ─┬─► hint        health, status, diagnose
                                                      └─► performed   repair, --auto-repair
"""
