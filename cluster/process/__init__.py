"""Starts, watches and signals the processes of nodes and services.

process, restart_policy       the life of a process, and whether it is restarted
forker, zygote, zygote_main   fork a process from one that has all modules loaded
child, child_main             a forked child, from outside and from inside
runner, service_log           run the program of a service, and keep its log
outside_child, attendant      control a process that Docker or systemd runs
shell, remedy                 run commands on a machine, and undo a fault if conclave dies
password                      keeps it from the user's programs
backup_credentials            gives them to the workers, and to no other program
throttle, usage               limit and measure CPU time and memory
orphans                       reaps adopted processes
"""
