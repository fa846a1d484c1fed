"""The vocabulary of clusters: documents, errors, hints, names, states and selectors. No I/O.

document                         the JSON documents of status, health and faults
backup, recovery, restored_keys  those of backups, recoveries and restores
diagnosis, repair, summary       those of a diagnosis, of the next steps, and of the summary
machine_plan, reconfigured       those of a plan for machines, and of changed settings
errors, hints                    what has failed, and what the user does next
capabilities, external           what a supervisor may do, and the refusals for an external etcd
state, quorum, names             the states of a process, the size of a majority, valid names
selector, link_selector          the words that name nodes, links and partitions
node_choice                      the order in which a client tries the nodes
location                         a path or the URL of an object store, and the table of the stores
service_settings/                the settings of a service
trace, point, digest             a service's recorded requests, and the faults that wait for one
moment, expiry                   a time in the past, and the end of a certificate
request_id                       ties events to the request that caused them
"""
