#!/bin/sh
# A test with a generated namespace. With BUG=blind-retry, a lost response creates a second Secret.
set -e
create() {
    printf 'apiVersion: v1\nkind: %s\nmetadata: {generateName: test-, namespace: "%s"}' "$1" "$2" |
        kubectl create --validate=false -f - -o 'jsonpath={.metadata.name}'
}

namespace=$(create Namespace)
until create Secret "$namespace" >/dev/null; do
    [ "$BUG" = blind-retry ]
done
secrets=$(kubectl get secrets -n "$namespace" -o name)
[ "$(echo "$secrets" | wc -l)" = 1 ] || { echo "too many Secrets in $namespace"; exit 1; }
