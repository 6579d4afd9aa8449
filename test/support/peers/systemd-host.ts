import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { until } from "../../e2e/until.ts";
import type { TestNetns } from "../netns-fixture.ts";
import { removeCgroupsNamed } from "./cgroups.ts";
import { debianSystem, debianSystemWithDeps } from "./debian-system.ts";

/** A fresh Debian system booted in namespaces, with systemd and sshd running. */
export interface SystemdHost {
  /** Runs a shell command as root, bypassing SSH, and returns its output. Throws if it fails. */
  run(command: string): string;
  /** Kills every process on the host. */
  close(): Promise<void>;
}

/** These units would modify the kernel, which the simulated host shares with the real machine. */
const maskedUnits = [
  "systemd-sysctl.service",
  "systemd-binfmt.service",
  "proc-sys-fs-binfmt_misc.automount",
  "systemd-modules-load.service",
  "systemd-pstore.service",
  "getty.target",
  "timers.target",
];

/**
 * Boots a Debian host in `netns`. File changes go to a tmpfs mounted at `dir`, which must not exist yet.
 * `publicKey` grants SSH access as root, `admin` (with sudo) and `guest` (without sudo). To preinstall weft
 * and its dependencies, set `packageRoot` to an unpacked weft package.
 */
export async function bootSystemdHost(
  netns: TestNetns,
  dir: string,
  publicKey: string,
  packageRoot?: string,
): Promise<SystemdHost> {
  const cgroup = `weft-test-${process.pid}-${netns.name}`;
  const [, hierarchy = ""] = /^\S+ (\S+) cgroup2 /m.exec(readFileSync("/proc/self/mounts", "utf8")) ?? [];
  const env = {
    PATH: "/usr/sbin:/usr/bin:/sbin:/bin",
    SYSTEM: packageRoot === undefined ? debianSystem() : debianSystemWithDeps(),
    LAYER: packageRoot === undefined ? "" : `${packageRoot}:`,
    KEY: publicKey,
    NAME: netns.name,
  };
  mkdirSync(path.join(hierarchy, cgroup));
  mkdirSync(dir);
  const enter = `echo $$ > ${hierarchy}/${cgroup}/cgroup.procs
    exec unshare --mount --uts --ipc --cgroup --pid --fork --kill-child sh -ec "$0"`;
  const child = netns.start("sh", ["-ec", enter, boot], {
    cwd: dir,
    env,
    stdio: ["ignore", "ignore", "inherit"],
  });
  const exited = once(child, "exit");
  const init = () => readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, "utf8").trim();
  const shell = (command: string) =>
    spawnSync("nsenter", ["--all", "--target", init(), "sh", "-ec", command], { encoding: "utf8", env });
  const close = async () => {
    child.kill("SIGKILL");
    await exited;
    await removeCgroupsNamed(cgroup);
  };
  try {
    await until(
      `${netns.name} has booted`,
      () =>
        shell("grep -qx systemd /proc/1/comm; systemctl is-active multi-user.target ssh").stdout ===
        "active\nactive\n",
    );
  } catch (error) {
    await close();
    throw error;
  }
  const run = (command: string) => {
    const { status, stdout, stderr } = shell(command);
    if (status !== 0) throw new Error(`${netns.name}: ${command}: ${stdout}${stderr}`);
    return stdout;
  };
  return { run, close };
}

/**
 * Boot script. /var/lib is kept off overlayfs, because weft stores its own overlay layers there. Mounting
 * /sys read-only stops systemd from starting udev.
 */
const boot = `
  mount -t tmpfs -o size=2g none "$PWD" && cd "$PWD"
  mkdir changes work root
  mount -t overlay -o "lowerdir=$LAYER$SYSTEM,upperdir=$PWD/changes,workdir=$PWD/work" none root
  cp -a "$SYSTEM/var/lib" lib && mount --bind lib root/var/lib
  cd root
  mount -t proc none proc
  mount -t sysfs -o ro none sys
  mount -t cgroup2 none sys/fs/cgroup
  mount -t tmpfs -o mode=755 none dev
  for device in null zero full random urandom tty; do cp -a /dev/$device dev; done
  mkdir dev/pts && mount -t devpts -o newinstance,ptmxmode=666,gid=5 none dev/pts && ln -s pts/ptmx dev/ptmx
  pivot_root . mnt && umount --lazy /mnt
  echo "$NAME" > /etc/hostname && echo "127.0.0.1 localhost $NAME" > /etc/hosts && { [ -L /etc/resolv.conf ] || : > /etc/resolv.conf; }
  : > /etc/machine-id && rm -f /var/lib/dbus/machine-id /etc/ssh/ssh_host_*
  ssh-keygen -q -t ed25519 -N "" -f /etc/ssh/ssh_host_ed25519_key
  for user in admin guest; do useradd --create-home --password "*" $user; done
  echo "admin ALL=(ALL) NOPASSWD: ALL" > /etc/sudoers.d/admin
  for home in /root /home/admin /home/guest; do mkdir -p $home/.ssh && echo "$KEY" > $home/.ssh/authorized_keys; done
  for unit in ${maskedUnits.join(" ")}; do ln -s /dev/null /etc/systemd/system/$unit; done
  exec env -i container=weft-test /lib/systemd/systemd`;
