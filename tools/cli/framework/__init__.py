"""The parts that all commands share: common options, settings, errors and completion.

command                    the base classes of the click commands
session                    the common options and the output; it renders the hint of a failure
settings                   defaults from `conclave.toml`
chosen_cluster             chooses the cluster of a command
exit, errors               exit codes and `Failure`; converts each exception to a failure
etcd_failures              the failures of requests to etcd
candidates                 a command for each state that a restore could choose
suggestion, foreign_words  the command that was meant, after a usage error
completion                 tab completion
"""
