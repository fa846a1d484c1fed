#!/bin/sh
# A migration with a planted bug: it marks itself as done before its write. A later run only checks.
client() { python3 -IS ../explored_program.py "$@"; }
if [ -e "$TMPDIR/done" ]; then
    client get:schema
else
    touch "$TMPDIR/done"
    client put:schema || { rm "$TMPDIR/done"; exit 1; }
fi
