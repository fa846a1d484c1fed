"""Formats JSON documents as text for a terminal. All modules are pure, except `log_view`.

colour, table, titled_table           colours, and tables that fit the terminal
status_view, health_view              the state and the health of a cluster
reach_view, service_view, fault_view  its remote access, services and faults
diagnosis_view                        causes and incidents
event_view, log_view                  events, the history of leaders, and logs
kv_view, object_view                  keys, and Kubernetes objects
backup_view, restore_view             scheduled backups, and the restore of keys
trace_view, trace_marks, trace_lines  the rows of a trace, its events, and their lines
"""
