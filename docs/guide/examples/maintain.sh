#!/bin/sh
# Takes a backup, and restarts the nodes one by one. Usage: maintain.sh DIRECTORY
set -eu
backup="${1:?usage: maintain.sh DIRECTORY}/$(date +%Y%m%d-%H%M%S).db"
alert() { echo "ALERT: $*" >&2; }

# If this wait fails, the next command reports why.
conclave wait healthy --timeout 1m -q || true

code=0
health=$(conclave health --heartbeat-max "${HEARTBEAT_MAX:-100ms}" --json 2>&1) || code=$?
if [ "$code" != 0 ]; then
    alert "$(printf %s "$health" | jq -r '.message // .reasons[].text')"
    # Go on if the only reason is that a scheduled backup is overdue.
    codes=$(printf %s "$health" | jq -c '[.reasons[]?.code]')
    [ "$codes" = '["backup-overdue"]' ] || exit "$code"
fi

conclave snapshot save "$backup" -q
conclave snapshot status "$backup"

conclave restart all --rolling
conclave wait healthy --timeout 1m
