"""The client's side of the management socket, and the launcher.

client, methods         `ClusterClient`, and its generated thin methods
unix_http, patience     one request, and when to give up on its response
interruption            stops a rolling command or a restore, and reports what it has done
launch, fork_server     start a supervisor, and follow it until the cluster is ready
credentials             give a supervisor the variables for backups in an object store
stored                  the stored settings, which are the defaults of the next start
supervisor_process      finds, signals and awaits the supervisor's process
etcd_access             connects to the members through etcd's API
confirmation, contents  confirm a read at a majority; compare and delete all keys
permission              limits a drill on a target to what the user has agreed to
"""
