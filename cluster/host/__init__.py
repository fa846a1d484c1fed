"""The user's machine: directories, logs, owners of files, and explanations of system errors.

places, reports          where the files of clusters are; drill reports that outlast them
accounts, ownership      the accounts that conclave trusts; private files and directories
digest_key               the secret key of the digests of writes
refusal, disk_hints      the cause of a system error, and the next command
event, trace_file        the event log, and the trace of a service
log_file                 reads the logs of nodes and services
log_errors, stack_trace  find the errors in a log, and shorten its stack traces
exit_message             keeps a supervisor's last message for the next command
installation, kept_code  notice an upgrade, and keep the code of a running cluster
deadline, store_watch    time limits that progress extends; the progress of a store
boot_clock, systemd      a clock that all processes share; notifications to systemd
"""
