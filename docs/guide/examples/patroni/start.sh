#!/bin/sh -e
# start.sh REPLICA PG_PORT PG_ANNOUNCED API_PORT API_ANNOUNCED: runs Patroni with an empty database.
data=$(mktemp -d /tmp/patroni.XXXXXX) as=
trap 'rm -rf "$data"' EXIT
trap exit TERM
export PATRONI_CONFIGURATION="
scope: db
name: db-$1
etcd3: {hosts: '$ETCDCTL_ENDPOINTS', use_proxies: true}
restapi: {listen: '127.0.0.1:$4', connect_address: '127.0.0.1:$5'}
bootstrap:
  dcs: {ttl: 20, loop_wait: 2, retry_timeout: 3}
  initdb: [no-sync, {auth: trust}]
  post_bootstrap: psql -c 'create table ids (id int)' -d
postgresql: {listen: '127.0.0.1:$2', connect_address: '127.0.0.1:$3', data_dir: $data/pg,
  bin_dir: $(ls -d /usr/lib/postgresql/*/bin | tail -1), pgpass: $data/pgpass, use_pg_rewind: true,
  parameters: {unix_socket_directories: $data, wal_log_hints: 'on'},
  authentication: {superuser: {username: postgres}, replication: {username: standby}}}"
cd "$data"
# PostgreSQL does not run as root.
[ "$(id -u)" != 0 ] || { chown postgres .; as="setpriv --reuid postgres --regid postgres --init-groups"; }
$as patroni & wait $!
