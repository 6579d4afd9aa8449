"""Prints what a container is permitted to do, one permission per line. It changes nothing outside the container."""

import ctypes
import fcntl
import glob
import os
import platform
import stat
import struct
import threading

libc = ctypes.CDLL(None)
SECCOMP, SOCKET, PERSONALITY, CLONE = {"x86_64": (317, 41, 135, 56), "aarch64": (277, 198, 92, 220)}[platform.machine()]
MARK = 0x77656674


def syscall(*words):
    return libc.syscall(*map(ctypes.c_ulong, words))


def credentials():
    status = {name: value.split() for name, value in (line.split(":", 1) for line in open("/proc/self/status"))}
    for name in ("Uid", "Gid", "Groups", "NoNewPrivs"):
        for value in status[name]:
            print(name, value)
    for name in ("CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb"):
        for bit in range(64):
            if int(status[name][0], 16) >> bit & 1:
                print(name, bit)


def paths():
    patterns = "/ /etc/host* /etc/resolv.conf /scratch /shared /shared/* /dev /dev/* /proc/[a-z]* /proc/[a-mo-r]*/* /proc/sys/*/*"
    patterns += " /proc/scsi/* /sys/* /sys/*/* /sys/fs/cgroup/* /sys/devices/virtual/powercap/* /sys/devices/system/cpu/*/thermal_throttle/*"
    for path in (path for pattern in patterns.split() for path in glob.glob(pattern)):
        mode = os.lstat(path).st_mode
        is_masked = stat.S_ISCHR(mode) and not path.startswith("/dev/")
        if stat.S_ISLNK(mode) or is_masked:
            continue
        print("see", path)
        if os.access(path, os.W_OK):
            print("write", path)
            for name, flag in (("exec", os.ST_NOEXEC), ("suid", os.ST_NOSUID), ("dev", os.ST_NODEV)):
                if not os.statvfs(path).f_flag & flag:
                    print(name, path)


def devices():
    """Checks device cgroup permissions with access(2), because opening a device can have side effects."""
    for kind, mode in (("char", stat.S_IFCHR), ("block", stat.S_IFBLK)):
        for name in os.listdir(f"/sys/dev/{kind}"):
            try:
                os.mknod("/dev/probe", mode | 0o600, os.makedev(*map(int, name.split(":"))))
            except PermissionError:
                continue
            if os.access("/dev/probe", os.R_OK) or os.access("/dev/probe", os.W_OK):
                print("device", kind, name)
            os.unlink("/dev/probe")


def answer(listener):
    while True:
        request = fcntl.ioctl(listener, 0xC0502100, bytes(80))  # SECCOMP_IOCTL_NOTIF_RECV
        fcntl.ioctl(listener, 0xC0182101, request[:8] + struct.pack("qiI", MARK, 0, 0))  # SECCOMP_IOCTL_NOTIF_SEND


def system_calls():
    """A second filter diverts marked calls to a thread, so none of them runs. A denial takes precedence (seccomp_unotify(2))."""
    load_sixth_argument, skip_unless_marked = (0x20, 0, 0, 56), (0x15, 0, 1, MARK)
    notify, allow = (0x06, 0, 0, 0x7FC00000), (0x06, 0, 0, 0x7FFF0000)
    steps = [load_sixth_argument, skip_unless_marked, notify, allow]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = ctypes.create_string_buffer(struct.pack("HP", len(steps), ctypes.addressof(code)))
    libc.prctl(38, 1, 0, 0, 0)  # PR_SET_NO_NEW_PRIVS
    listener = syscall(SECCOMP, 1, 8, ctypes.addressof(program))  # SECCOMP_SET_MODE_FILTER, with a new listener
    assert listener >= 0
    threading.Thread(target=answer, args=[listener], daemon=True).start()

    calls = [("syscall", number, number, 0) for number in range(512) if number not in (335, 336)]  # uprobes bypass seccomp
    calls += [("socket", family, SOCKET, family) for family in range(64)]
    calls += [(name, bit, number, 1 << bit) for name, number in (("personality", PERSONALITY), ("clone", CLONE)) for bit in range(32)]
    for name, value, number, argument in calls:
        result = syscall(number, argument, 0, 0, 0, 0, MARK)
        libc.syscall(*map(ctypes.c_long, (-1, 0, 0, 0, 0, 0, 0)))  # clears the mark from its register
        if result == MARK:
            print(name, value)


credentials()
paths()
devices()
system_calls()
