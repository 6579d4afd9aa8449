// The allowlist for the default seccomp profile (syscalls(2)). Everything else is denied, so new kernel
// features stay blocked until they are added here. Keyrings, io_uring and userfaultfd are deliberately
// omitted. The OCI runtime ignores names that do not exist on the architecture.

const byCategory = {
  files: `open openat openat2 creat close close_range dup dup2 dup3 fcntl flock ioctl lseek read readv pread64
    preadv preadv2 write writev pwrite64 pwritev pwritev2 sendfile splice tee vmsplice copy_file_range pipe
    pipe2 truncate ftruncate fallocate fadvise64 readahead cachestat sync syncfs fsync fdatasync
    sync_file_range`,
  directories: `getcwd chdir fchdir getdents getdents64 mkdir mkdirat rmdir mknod mknodat link linkat symlink
    symlinkat readlink readlinkat unlink unlinkat rename renameat renameat2 name_to_handle_at`,
  metadata: `stat lstat fstat newfstatat statx statfs fstatfs statmount listmount access faccessat faccessat2
    umask chmod fchmod fchmodat fchmodat2 chown lchown fchown fchownat utime utimes utimensat futimesat
    getxattr lgetxattr fgetxattr getxattrat setxattr lsetxattr fsetxattr setxattrat listxattr llistxattr
    flistxattr listxattrat removexattr lremovexattr fremovexattr removexattrat`,
  events: `select pselect6 poll ppoll epoll_create epoll_create1 epoll_ctl epoll_wait epoll_pwait epoll_pwait2
    eventfd eventfd2 inotify_init inotify_init1 inotify_add_watch inotify_rm_watch fanotify_mark io_setup
    io_submit io_getevents io_pgetevents io_cancel io_destroy`,
  sockets: `socketpair bind listen accept accept4 connect shutdown getsockname getpeername getsockopt
    setsockopt sendto sendmsg sendmmsg recvfrom recvmsg recvmmsg`,
  memory: `brk mmap mremap munmap mprotect mseal madvise mincore msync mlock mlock2 mlockall munlock
    munlockall membarrier memfd_create memfd_secret remap_file_pages map_shadow_stack pkey_alloc pkey_mprotect
    pkey_free`,
  processes: `fork vfork execve execveat exit exit_group wait4 waitid getpid getppid gettid getpgid getpgrp
    setpgid getsid setsid prctl arch_prctl modify_ldt getrlimit setrlimit prlimit64 getrusage times pidfd_open
    process_mrelease ptrace process_vm_readv process_vm_writev uretprobe uname sysinfo getrandom`,
  threads: `futex futex_wait futex_waitv futex_wake futex_requeue rseq set_tid_address get_robust_list
    set_robust_list get_thread_area set_thread_area`,
  scheduling: `getcpu getpriority setpriority ioprio_get ioprio_set sched_yield sched_getaffinity
    sched_setaffinity sched_getattr sched_setattr sched_getparam sched_setparam sched_getscheduler
    sched_setscheduler sched_get_priority_min sched_get_priority_max sched_rr_get_interval`,
  credentials: `getuid geteuid getresuid setuid setreuid setresuid setfsuid getgid getegid getresgid setgid
    setregid setresgid setfsgid getgroups setgroups capget capset seccomp landlock_create_ruleset
    landlock_add_rule landlock_restrict_self`,
  signals: `kill tkill tgkill pidfd_send_signal pause sigaltstack signalfd signalfd4 restart_syscall
    rt_sigaction rt_sigprocmask rt_sigpending rt_sigsuspend rt_sigtimedwait rt_sigqueueinfo rt_tgsigqueueinfo
    rt_sigreturn`,
  time: `time gettimeofday clock_gettime clock_getres adjtimex clock_adjtime nanosleep clock_nanosleep alarm
    getitimer setitimer timer_create timer_settime timer_gettime timer_getoverrun timer_delete timerfd_create
    timerfd_settime timerfd_gettime`,
  ipc: `shmget shmat shmdt shmctl semget semop semtimedop semctl msgget msgsnd msgrcv msgctl mq_open
    mq_timedsend mq_timedreceive mq_notify mq_getsetattr mq_unlink`,
  only32Bit: `_llseek _newselect mmap2 ipc socketcall send recv waitpid ugetrlimit sigprocmask sigreturn
    fcntl64 sendfile64 truncate64 ftruncate64 fadvise64_64 stat64 lstat64 fstat64 fstatat64 statfs64 fstatfs64
    chown32 lchown32 fchown32 getuid32 geteuid32 getresuid32 setuid32 setreuid32 setresuid32 setfsuid32
    getgid32 getegid32 getresgid32 setgid32 setregid32 setresgid32 setfsgid32 getgroups32 setgroups32
    clock_gettime64 clock_adjtime64 timer_gettime64 timer_settime64 timerfd_gettime64 timerfd_settime64
    clock_getres_time64 clock_nanosleep_time64 futex_time64 pselect6_time64 ppoll_time64 io_pgetevents_time64
    recvmmsg_time64 utimensat_time64 rt_sigtimedwait_time64 sched_rr_get_interval_time64 semtimedop_time64
    mq_timedsend_time64 mq_timedreceive_time64`,
  onlyArm: "arm_fadvise64_64 arm_sync_file_range sync_file_range2 breakpoint cacheflush set_tls",
};

const byCapability: Readonly<Record<string, string>> = {
  BPF: "bpf",
  DAC_READ_SEARCH: "open_by_handle_at",
  PERFMON: "perf_event_open",
  SYS_ADMIN: `clone clone3 unshare setns sethostname setdomainname mount umount umount2 mount_setattr
    open_tree move_mount fsopen fsconfig fsmount fspick quotactl quotactl_fd fanotify_init bpf perf_event_open
    syslog`,
  SYS_BOOT: "reboot",
  SYS_CHROOT: "chroot",
  SYS_MODULE: "init_module finit_module delete_module",
  SYS_NICE: "mbind get_mempolicy set_mempolicy set_mempolicy_home_node",
  SYS_PACCT: "acct",
  SYS_PTRACE: "kcmp pidfd_getfd process_madvise",
  SYS_RAWIO: "iopl ioperm",
  SYS_TIME: "settimeofday stime clock_settime clock_settime64",
  SYS_TTY_CONFIG: "vhangup",
  SYSLOG: "syslog",
};

/** Returns the system calls allowed with any arguments. Capability names omit the `CAP_` prefix. */
export function allowedSyscalls(capabilities: readonly string[]): readonly string[] {
  const lists = [...Object.values(byCategory), ...capabilities.flatMap((name) => byCapability[name] ?? [])];
  return [...new Set(lists.flatMap((list) => list.split(/\s+/)))];
}

/** System calls that no capability allows, other than those that Linux has removed. */
const neverAllowed = `add_key request_key keyctl io_uring_setup io_uring_enter io_uring_register userfaultfd
  pivot_root swapon swapoff kexec_load kexec_file_load migrate_pages move_pages sysfs ustat uselib`;

/** Returns the known system calls that {@link allowedSyscalls} can omit. */
export function restrictedSyscalls(): readonly string[] {
  return [...new Set([neverAllowed, ...Object.values(byCapability)].flatMap((list) => list.split(/\s+/)))];
}
