"""Keeps passwords, tokens and values out of reports and messages. Pure.

hiding     replaces the secrets in a text
fields     parses a value, such as a URI or a configuration file, into keys and values
keys       the keys that mark a password, or a public value
names      the names of the API and of its objects, which stay readable
traced     replaces the values in a trace by their lengths and hashes
stored     replaces the values of a cluster's keys in a text
"""
