# Runs as the guest's PID 1 after switch_root. Mounts the standard file systems, runs the command defined in
# command.sh with its output on ttyS0, writes the exit code to ttyS1 (the kernel console), and powers off.
set -u
. /run/command.sh
mkdir -p /dev/pts /dev/shm /lib/modules "$TMPDIR"
# udev normally creates these symlinks.
ln -s /proc/self/fd /dev/fd
for stream in stdin:0 stdout:1 stderr:2; do ln -s "/proc/self/fd/${stream#*:}" "/dev/${stream%:*}"; done
mount -t devpts -o mode=620,ptmxmode=666 devpts /dev/pts
mount -t tmpfs tmpfs /dev/shm
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t securityfs securityfs /sys/kernel/security
mount -t tmpfs -o mode=1777 tmpfs "$TMPDIR"
mount --bind "$MODULES" /lib/modules
# This is the only required module that isn't loaded on demand.
modprobe br_netfilter
# Match systemd's open file limit. The kernel default of 4,096 is too low for the tests.
ulimit -H -n 524288
stty -F /dev/ttyS0 -opost
hostname guest
ip link set lo up
echo booted >/dev/ttyS1
(run_command </dev/null >/dev/ttyS0 2>&1)
echo "status $?" >/dev/ttyS1
# Drain the serial ports: stty blocks until pending output has been sent.
for line in /dev/ttyS0 /dev/ttyS1; do stty -F "$line" -opost; done
echo o >/proc/sysrq-trigger
while :; do :; done
