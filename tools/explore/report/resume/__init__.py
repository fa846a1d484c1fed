"""Lets a search continue from the JSON reports of earlier ones.

digests    tell whether a report has the same scenario, and the same program
reports    reads and checks the reports
earlier    decides which results are taken over, and which runs come first. Pure
"""
