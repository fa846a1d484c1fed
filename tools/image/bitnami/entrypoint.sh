#!/bin/sh
# Runs its arguments as a command, or run.sh if there are none.
[ $# -gt 0 ] || set -- /opt/bitnami/scripts/etcd/run.sh
exec "$@"
