"""Changes the membership of a running cluster.

commands     select the nodes, check a change and record its intent
controller   takes the steps of recorded changes, also after a restart
steps        the steps that act on a node
retirement   stops the nodes of removed members
upgrade      checks the release with which a member would start
requests     sends a request to the voters
"""
