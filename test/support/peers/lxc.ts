import { once } from "node:events";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import type { TestNetns } from "../netns-fixture.ts";
import { findCgroups, removeCgroupsNamed } from "./cgroups.ts";
import { runProgram } from "./programs.ts";

/** An unprivileged LXC container with nesting enabled. It has this machine's binaries, and `weft` on its PATH. */
export interface LxcHost {
  /** The container's root directory, as seen from outside. */
  readonly rootfs: string;
  /** Runs a shell command as the container's root user and returns its trimmed output. Throws if it fails. */
  run(command: string): Promise<string>;
  close(): Promise<void>;
}

const firstId = 100_000;

/** Like systemd, leaves the root cgroup, which in v2 can't both hold processes and delegate controllers. */
const boot = `
  cd /sys/fs/cgroup
  if [ -e cgroup.controllers ]; then mkdir init; for pid in 1 $$; do echo $pid > init/cgroup.procs; done; fi
  exec sleep infinity`;

/** Starts a container on the bridge `lan` in `netns`, with the address 192.0.2.`number`. */
export async function startLxcHost(netns: TestNetns, number: number): Promise<LxcHost> {
  const dir = mkdtempSync(join(tmpdir(), "weft-lxc-"));
  const rootfs = join(dir, "rootfs");
  const target = ["--lxcpath", tmpdir(), "--name", basename(dir)];
  chmodSync(dir, 0o755);
  createRootfs(rootfs);
  netns.exec("chown", "-hR", `${firstId}:${firstId}`, rootfs);
  // For wireguard-go. The container's root user can't open this machine's own node if udev hasn't set its mode.
  netns.exec("mknod", "--mode", "666", join(dir, "tun"), "c", "10", "200");
  writeFileSync(join(dir, "config"), configOf(rootfs, number));
  const hadPivot = findCgroups("lxc.pivot").length > 0; // LXC creates this cgroup and never removes it
  const init = ["tini-static", "--", "sh", "-ec", boot];
  const monitor = netns.start("lxc-start", [...target, "--foreground", "--", ...init], {
    stdio: ["ignore", "ignore", "inherit"],
  });
  const exited = once(monitor, "exit");
  const close = async () => {
    if (monitor.exitCode === null) await runProgram(netns.path, "lxc-stop", [...target, "--kill"]);
    await exited;
    if (!hadPivot) await removeCgroupsNamed("lxc.pivot");
    rmSync(dir, { recursive: true });
  };
  try {
    await runProgram(netns.path, "lxc-wait", [...target, "--state", "RUNNING"]);
    netns.exec("ip", "link", "set", `lxc${number}`, "master", "lan"); // LXC would look for it in the machine's /sys
  } catch (error) {
    await close();
    throw error;
  }
  const shell = [
    ...target,
    "--clear-env",
    "--set-var",
    "PATH=/opt/bin:/usr/sbin:/usr/bin",
    "--",
    "sh",
    "-ec",
  ];
  const run = async (command: string) =>
    (await runProgram(netns.path, "lxc-attach", [...shell, command], { timeoutMs: 120_000 })).trim();
  return { rootfs, run, close };
}

function createRootfs(rootfs: string): void {
  for (const name of ["dev", "etc/containers", "opt/bin", "proc", "root", "run", "sys", "tmp", "var/lib"])
    mkdirSync(join(rootfs, name), { recursive: true });
  for (const name of ["bin", "sbin", "lib", "lib64"]) symlinkSync(`usr/${name}`, join(rootfs, name));
  const files = {
    "etc/passwd": "root:x:0:0::/root:/bin/sh",
    "etc/group": "root:x:0:",
    "etc/resolv.conf": "nameserver 192.0.2.254",
    "etc/containers/policy.json": '{"default":[{"type":"insecureAcceptAnything"}]}',
    "opt/bin/weft": '#!/bin/sh\nexec node /opt/weft/dist/bundle/main.cjs "$@"',
  };
  for (const [name, text] of Object.entries(files))
    writeFileSync(join(rootfs, name), `${text}\n`, { mode: 0o755 });
}

/** See lxc.container.conf(5). */
function configOf(rootfs: string, number: number): string {
  return `
lxc.include = /usr/share/lxc/config/common.conf
lxc.include = /usr/share/lxc/config/userns.conf
lxc.include = /usr/share/lxc/config/nesting.conf
lxc.apparmor.profile = unchanged
lxc.idmap = u 0 ${firstId} 65536
lxc.idmap = g 0 ${firstId} 65536
lxc.uts.name = lxc${number}
lxc.rootfs.path = dir:${rootfs}
lxc.mount.auto = cgroup:rw:force
lxc.mount.entry = tmpfs run tmpfs nosuid,nodev,mode=755
lxc.mount.entry = ${rootfs}/../tun dev/net/tun none bind,create=file
lxc.mount.entry = /usr usr none rbind,ro,create=dir
lxc.mount.entry = ${process.cwd()} opt/weft none rbind,ro,create=dir
lxc.mount.entry = ${process.execPath} opt/bin/node none bind,ro,create=file
lxc.net.0.type = veth
lxc.net.0.veth.pair = lxc${number}
lxc.net.0.flags = up
lxc.net.0.ipv4.address = 192.0.2.${number}/24
lxc.net.0.ipv4.gateway = 192.0.2.254
`;
}
