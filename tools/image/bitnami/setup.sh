#!/bin/sh
# Creates the account `etcd`, to which compose files for Bitnami's image then give their volume.
# It has the ID under which conclave runs. run.sh checks the variables and prepares the data.
if [ -w /etc/passwd ] && [ -w /etc/group ]; then
    grep -q '^etcd:' /etc/group || echo 'etcd:x:1000:' >> /etc/group
    grep -q '^etcd:' /etc/passwd || echo 'etcd:x:1000:1000::/data:/bin/sh' >> /etc/passwd
fi
