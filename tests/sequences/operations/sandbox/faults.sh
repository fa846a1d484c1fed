# The faults of a sequence. Each shell in the sandbox has these functions.

. "${BASH_ENV%/*}"/etcd.sh

# interrupt ctrl-c|kill-command|kill-supervisor|kill-both N COMMAND...: see failpoints.py.
interrupt() {
  : > "$WORK"/tmp/effects
  (echo "$1 $2 $BASHPID" > "$WORK"/tmp/armed; exec "${@:3}")
  local code=$?
  rm "$WORK"/tmp/armed
  sed -n "$2{s/ *\$//; s/^/failpoint: /p}" "$WORK"/tmp/effects
  return $code
}

# overlap COMMAND...: waits at its first connection until a second such command gets there.
overlap() {
  : > "$WORK"/tmp/barrier
  OVERLAP=1 "$@"
}

# Each of these three takes the directories of nodes.
lose_directory() {
  for node; do
    find "$node" -mindepth 1 -delete && { mountpoint -q "$node" || rmdir "$node"; } || return
  done
}
lose_database() { rm -r "${@/%//db}"; }
corrupt_database() {
  find "${@/%//db}" -type f -size +0 | while read -r file; do
    yes corrupt | head -c 16384 1<> "$file"
  done
}

# fill_disk N: leaves N KiB free.
fill_disk() { resize_disk $(($(df -k --output=used "$WORK"/disk | tail -1) + $1))k; }
free_disk() { resize_disk 8g; }
resize_disk() { mount --options-mode ignore -o "remount,size=$1" "$WORK"/disk; }

# with_writer COMMAND...: a client writes while the command runs. See writer.py.
with_writer() {
  exec 3< <(eval "$(conclave env -c default)"; exec python "${BASH_ENV%/*}"/writer.py "$WORK"/disk)
  local writer=$!
  read -ru 3 && "$@" 3<&-
  local code=$?
  kill $writer
  return $code
}

# stall_snapshot ETCDCTL...: a client stops reading a snapshot after its first bytes.
stall_snapshot() {
  mkdir "$WORK"/tmp/stalled && cd "$WORK"/tmp/stalled || return
  "$@" snapshot save file &> /dev/null &
  until [ -s file.part ] || ! kill -0 $! 2> /dev/null; do :; done
  kill -STOP $! && echo $! > pid
  cd "$WORK"
}
end_stalled_snapshot() {
  [ ! -e "$WORK"/tmp/stalled/pid ] || kill -KILL "$(< "$WORK"/tmp/stalled/pid)"
  rm -rf "$WORK"/tmp/stalled
}

# Each of these three takes a directory. A second mount leaves open files of other clusters writable.
mount_own_disk() { mkdir -p "$1" && mount -t tmpfs -o mode=755 node "$1"; }
mount_read_only() { mount --rbind "$1" "$1" && mount --options-mode ignore -o remount,bind,ro "$1"; }
mount_writable() { umount --lazy "$1"; }

unmount_volume() { mkdir -p "$WORK"/away && mount -n --move "$WORK"/volume "$WORK"/away; }
mount_volume() { mount -n --move "$WORK"/away "$WORK"/volume; }

# The next version behaves the same, but its modules fail in a process of the previous version.
install_next_version() {
  local package=$(echo "$WORK"/venv/lib/*/site-packages/conclave)
  grep -q NEXT_VERSION "$package"/__init__.py && return
  cp -a "$package" "$package".next
  echo 'NEXT_VERSION = True' >> "$package".next/__init__.py
  find "$package".next -mindepth 2 -name '*.py' -exec sed -i '$a from conclave import NEXT_VERSION' {} +
  rm -r "$package" && mv "$package".next "$package"
}
