"""The terms that all parts of a search share: its scenario, its time, and the result of a run.

clock         the one clock of a search
observation   what a run sees after one action of a property's case
panic         a controller's panic or exit, and what tells one from another
progress      how far the services got in the first clean run on Kubernetes
properties    the names of the properties that a controller must have without any fault
records       sorts the records of a trace: writes, and routine traffic that comes with time
result        what one run has shown
scenario      the *scenario* of a search
server        the two servers whose requests a search explores, as plans and reports need them
start         the *start* of a replica
timeline      the phases of one run, and its waits
waits         all waits and time limits of a search, each with its reason
words         lists in the sentences of a search
"""
