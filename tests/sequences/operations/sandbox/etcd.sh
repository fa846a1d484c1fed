# An external etcd, as its administrators run it. A member is a number N, and its name is mN.
# $SCHEME, $AUTH_TOKEN and $AS_ROOT describe the cluster's TLS and authentication.

client_url() { echo "$SCHEME://127.0.0.1:$((23790 + $1))"; }
peer_url() { echo "$SCHEME://127.0.0.1:$((23890 + $1))"; }
endpoints() { for n; do client_url "$n"; done | paste -sd,; }
peers() { for n; do echo "m$n=$(peer_url "$n")"; done | paste -sd,; }

# ctl N ARGUMENT...: etcdctl at one member.
ctl() { etcdctl --endpoints "$(client_url "$1")" --command-timeout 3s $AS_ROOT "${@:2}"; }

# start_member N FLAG...
start_member() {
  local n=$1 tls=()
  [ "$SCHEME" = http ] || tls=(
    --client-cert-auth --trusted-ca-file pki/ca.crt
    --cert-file "pki/server$n.crt" --key-file "pki/server$n.key"
    --peer-client-cert-auth --peer-trusted-ca-file pki/ca.crt
    --peer-cert-file "pki/peer$n.crt" --peer-key-file "pki/peer$n.key"
  )
  # The strict check would delay each change of members by 5 s.
  etcd --name "m$n" --data-dir "m$n" --strict-reconfig-check=false --bcrypt-cost 4 $AUTH_TOKEN \
    --{listen,advertise}-client-urls="$(client_url "$n")" \
    --{listen,initial-advertise}-peer-urls="$(peer_url "$n")" "${tls[@]}" "${@:2}" &>> "m$n.log" &
  echo $! > "m$n.pid"
}

# stop_member SIGNAL N...
stop_member() {
  for n in "${@:2}"; do
    kill "-$1" "$(< "m$n.pid")" 2> /dev/null
    while kill -0 "$(< "m$n.pid")" 2> /dev/null; do sleep 0.05; done
  done
}

# restore_member N FILE FLAG...
restore_member() {
  rm -r "m$1" && etcdutl snapshot restore "$2" --name "m$1" --data-dir "m$1" \
    --initial-advertise-peer-urls "$(peer_url "$1")" "${@:3}"
}

# read_backup FILE: restores it, and prints all keys as JSON.
read_backup() {
  local SCHEME=http AUTH_TOKEN= AS_ROOT=${AS_ROOT:+--user root:secret} code=1
  mkdir -p m0 && gzip -dcf "$1" > tmp/backup.db || return
  restore_member 0 tmp/backup.db --initial-cluster "$(peers 0)" &> m0.log || ! tail -2 m0.log || return
  start_member 0 --heartbeat-interval 10 --election-timeout 50
  until grep -q 'serving client traffic' m0.log || ! kill -0 "$(< m0.pid)"; do sleep 0.05; done
  ctl 0 get '' --from-key -w json --command-timeout 30s && code=0
  stop_member KILL 0
  return $code
}

issue_certificates() { python "${BASH_ENV%/*}"/certificates.py "$@"; }
edit_database() { python -S "${BASH_ENV%/*}"/database.py "$@"; }

# start_unit NAME: runs the supervisor of a connection as systemd would.
start_unit() {
  conclave up -c "$1" --attach &> unit.log &
  echo $! > unit.pid
  until conclave status -c "$1" &> /dev/null; [ $? != 3 ]; do
    kill -0 "$(< unit.pid)" 2> /dev/null || ! cat unit.log || return
    sleep 0.3
  done
}
