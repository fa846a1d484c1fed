"""Directories of clusters: finds and deletes them, and tells them from those of etcd.

known_clusters     finds this user's clusters from their files
lock, socket_link  the lock of a directory; the link to a cluster's socket
own_endpoints      tells whether an endpoint belongs to a cluster
missing, foreign   refuse a start in the place of missing data, or on the data of an etcd
removal, wiped     delete a stopped cluster, or set it aside
space              keeps maintenance from filling a disk on which nodes run
old_forms          reads the directories of earlier releases
"""
