#!/bin/sh
# Runs one member that listens at all addresses. The arguments are flags of etcd.
exec /opt/conclave/image/bitnami-etcd "$@"
