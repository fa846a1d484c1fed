#!/bin/bash
# Runs its arguments, or the script on stdin, with a private copy of the program $CONCLAVE.
# The sandbox has its own network, mounts and processes, which all end with it.
set -e
if [ $$ != 1 ]; then
  exec setpriv --pdeathsig KILL unshare --map-root-user --net --pid --kill-child --mount-proc "$0" "$@"
fi
here=$(dirname "$(realpath "$0")")
program=$(realpath "$(command -v "${CONCLAVE:-$here/../../../.venv/bin/conclave}")")
unset PYTHONDONTWRITEBYTECODE PYTHONPATH "${!CONCLAVE@}" "${!ETCD@}" "${!XDG_@}"

# The paths are the same in each sandbox, so a script can contain hints as they were printed.
export WORK=/dev/shm/work
mount -t tmpfs -o mode=755 sandbox /dev/shm
mkdir -m 700 $WORK $WORK/{disk,volume,run,tmp}
mount -t tmpfs -o mode=700,size=8g disk $WORK/disk
mkdir -m 700 $WORK/disk/{home,volume}
mount --bind $WORK/disk/volume $WORK/volume
"$(dirname "$program")/python" -I "$here/sandbox/install.py" "$program" $WORK/venv

export HOME=$WORK XDG_DATA_HOME=$WORK/disk/home XDG_RUNTIME_DIR=$WORK/run TMPDIR=$WORK/tmp
export CONCLAVE_ETCD=$WORK/venv/bin/etcd
export PATH=$WORK/venv/bin:$PATH BASH_ENV=$here/sandbox/faults.sh NO_COLOR=1
[ $# != 0 ] || cd $WORK
umask 022
# This shell stays, because process 1 has to collect orphans.
env --default-signal "${@:-bash}" || exit
