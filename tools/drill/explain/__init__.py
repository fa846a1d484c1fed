"""Adds to a report the requests that explain each finding about a service. Pure.

    finding    which findings a service has, and when
    timeline   its requests, faults, states and log lines as rows
    weight     how much each row says about one finding
    excerpt    joins them, and keeps the heaviest rows

This happens after the verdict, so no verdict depends on a trace.
"""
