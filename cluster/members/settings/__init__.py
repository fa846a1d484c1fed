"""Gives the members of a running cluster other settings, or another release of etcd.

reconfiguration   `up --rolling`, and the record of its intent
upgrade           checks the release with which a member would start
"""
