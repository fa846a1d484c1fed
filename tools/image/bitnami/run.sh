#!/bin/sh
# Runs one member. The arguments are flags of etcd.
exec /opt/conclave/image/bitnami-etcd "$@"
