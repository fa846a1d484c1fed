"""Target files: an etcd that others run, and how a drill may break it.

ability    says which steps and drills a target can do, and which permission they need
commands   builds the commands for the members of a target from its file
control    takes control of a target for a drill: starts a supervisor for its members
ending     says in which state a drill has left a target, and which commands repair it
file       reads target files, with errors that name file, line and key
machines   describes the machines of a target file for a supervisor
preset     presets: the commands that break a member of an etcd that others run
programs   turns a shell command into a harmless one that only checks that its programs exist
room       keeps the load of a drill from filling the database of a target
survey     reads the state of a target: its leader, missing members, and what prevents a drill
trial      tries the commands of a target in a harmless form
"""
