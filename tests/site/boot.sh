#!/bin/sh
# boot.sh ROOT SHARED ADDRESS: process 1 of a machine, in new namespaces. It becomes systemd.
set -e
root=$1 shared=$2 address=$3

# Standard input ends when the machine has its network interface.
cat > /dev/null
ip link set lo up
ip link set eth0 up
ip address add "$address/24" dev eth0

mount --rbind "$root" "$root"
cd "$root"
mount --bind --read-only /usr usr
mount --rbind "$shared" opt
mount -t tmpfs -o mode=755 run run

# The machine has real root, so the kernel's settings and the host's devices are out of its reach.
mount -t proc proc proc
mount --bind --read-only proc/sys proc/sys
mount -t sysfs --read-only sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 dev dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
touch dev/console dev/kmsg
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx

# The kubelet sets these sysctls unless they have its values. It reads them from a plain file.
echo 1 > run/one
for name in vm/overcommit_memory kernel/panic_on_oops kernel/panic; do
  mount --bind run/one "proc/sys/$name"
done

pivot_root . .
umount --lazy .
cd /
mount --all
mount --make-rshared /
# With this path, systemd sees none of the host's units.
exec env -i container=site SYSTEMD_UNIT_PATH=/etc/systemd/system /usr/lib/systemd/systemd \
  --unit=machine.target < /dev/null
