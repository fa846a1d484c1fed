"""Finds out what the stores of a cluster contain. It changes none of them.

site          one cluster as an operation sees it: its files, and its status
survey        reads all stores; `readings` keeps the results for the steps of one recovery
agreement     finds the stores that differ from the others. Pure
survivor      decides whether a recovery is needed, and whose data it keeps. Pure
revisions     the revision at which new stores continue
rescue        copies a store that was deleted under its running node
last_restore  the source of the data, until it has a backup
"""
