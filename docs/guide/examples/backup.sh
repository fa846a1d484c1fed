#!/bin/sh
# Takes a backup, checks it, and restores it. Usage: backup.sh /ABSOLUTE/FILE
set -eu
call() {
    body=$(jq -n --arg method "$1" --arg path "$2" "{\$method, params: {\$path}}")
    curl -sS --fail-with-body --unix-socket "$CONCLAVE_SOCKET" http://conclave/v1/rpc -d "$body"
}
call snapshot.save "$1"
call snapshot.status "$1"
call snapshot.restore "$1"
