import assert from "node:assert/strict";
import { type ChildProcess, execFileSync } from "node:child_process";
import { once } from "node:events";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { tryRead } from "../../src/core/index.ts";
import { type TestNetns, withNetns } from "../support/netns-fixture.ts";
import { findProgram } from "../support/peers/programs.ts";
import { bootSystemdHost, type SystemdHost } from "../support/peers/systemd-host.ts";
import { makePackage } from "./make-package.ts";

export interface RunningCommand {
  readonly child: ChildProcess;
  /** Combined stdout and stderr so far. */
  readonly printed: () => string;
  readonly status: Promise<number | null>;
}

/**
 * A simulated client machine with ssh and the weft CLI from `install.sh --client`. It can reach three fresh
 * hosts named a, b and c.
 */
export interface Laptop {
  /**
   * The working directory and HOME. It is a release with a Debian package and a tarball, and also has the
   * package's files under root/, and the `ssh_config` and `known_hosts` files that ssh uses.
   */
  readonly dir: string;
  /** The path to the laptop's network namespace. */
  readonly netns: string;
  readonly hosts: Readonly<Record<"a" | "b" | "c", SystemdHost>>;
  netnsOf(host: "a" | "b" | "c"): TestNetns;
  start(command: string): RunningCommand;
  /** Runs a shell command, asserts that it exits with `status`, and returns its combined output. */
  run(command: string, status?: number): Promise<string>;
}

const names = ["a", "b", "c"] as const;

/**
 * Runs `work` with a laptop at 192.0.2.100 and hosts whose addresses start at 192.0.2.1. The laptop already
 * trusts their SSH host keys. If `isInstalled` is set, weft is preinstalled on the hosts.
 */
export async function withLaptop(
  work: (laptop: Laptop) => Promise<void>,
  { isInstalled = false } = {},
): Promise<void> {
  const dir = realpathSync(mkdtempSync(path.join(tmpdir(), "weft-laptop-")));
  const booted: SystemdHost[] = [];
  try {
    const architecture = makePackage(dir, ["deb", "tar"]);
    renameSync(path.join(dir, architecture), path.join(dir, "root"));
    const publicKey = setUpLaptop(dir);
    await withNetns(["laptop", ...names], async (netns) => {
      const boot = async (name: (typeof names)[number]) => {
        const address = `192.0.2.${names.indexOf(name) + 1}`;
        plugIn(netns.laptop, netns[name], address);
        const packageRoot = isInstalled ? path.join(dir, "root") : undefined;
        const host = await bootSystemdHost(netns[name], path.join(dir, name), { publicKey, packageRoot });
        booted.push(host);
        const append = (file: string, text: string) =>
          writeFileSync(path.join(dir, file), text, { flag: "a" });
        append("known_hosts", `${address} ${host.run("cat /etc/ssh/ssh_host_ed25519_key.pub")}`);
        append("ssh_config", `Host ${name}\n  HostName ${address}\n`);
        return host;
      };
      for (const line of [
        "link set lo up",
        "link add switch up type bridge",
        "address add 192.0.2.100/24 dev switch",
      ])
        netns.laptop.exec("ip", ...line.split(" "));
      try {
        const hosts = { a: await boot("a"), b: await boot("b"), c: await boot("c") };
        await work({
          dir,
          netns: netns.laptop.path,
          hosts,
          netnsOf: (name) => netns[name],
          ...shellOf(netns.laptop, dir),
        });
      } finally {
        for (const host of booted) await host.close();
        stopControlMasters(netns.laptop);
      }
    });
  } finally {
    rmSync(dir, { recursive: true });
  }
}

/** Installs the CLI and an SSH config in `dir`, and returns a newly generated SSH public key. */
function setUpLaptop(dir: string): string {
  const inDir = (file: string) => path.join(dir, file);
  mkdirSync(inDir("bin"));
  execFileSync("sh", [inDir("install.sh"), "--client"], { env: environmentOf(dir), stdio: "pipe" });
  symlinkSync(process.execPath, inDir("bin/node"));
  // ssh ignores HOME and looks up the home directory in /etc/passwd.
  writeFileSync(inDir("bin/ssh"), `#!/bin/sh\nexec ${findProgram("ssh")} -F ${dir}/ssh_config "$@"\n`, {
    mode: 0o755,
  });
  writeFileSync(inDir("ssh_config"), `IdentityFile ${dir}/key\nUserKnownHostsFile ${dir}/known_hosts\n`);
  execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", inDir("key")]);
  return readFileSync(inDir("key.pub"), "utf8").trim();
}

function plugIn(laptop: TestNetns, host: TestNetns, address: string): void {
  const link = `to-${host.name}`;
  laptop.exec("ip", ...`link add ${link} up master switch type veth peer eth0 netns`.split(" "), host.path);
  for (const line of [
    "link set eth0 up",
    `address add ${address}/24 dev eth0`,
    "route add default via 192.0.2.100",
  ])
    host.exec("ip", ...line.split(" "));
}

/** A shared connection outlives its command, and doesn't notice that an unplugged host is gone. */
function stopControlMasters(laptop: TestNetns): void {
  const namespace = `net:[${statSync(laptop.path).ino}]`;
  for (const pid of readdirSync("/proc"))
    tryRead(() => {
      const isSsh = readFileSync(`/proc/${pid}/comm`, "utf8") === "ssh\n";
      if (isSsh && readlinkSync(`/proc/${pid}/ns/net`) === namespace) process.kill(Number(pid), "SIGKILL");
    });
}

function environmentOf(dir: string) {
  return { PATH: `${dir}/bin:${dir}/.local/bin:/usr/bin:/bin`, HOME: dir, XDG_RUNTIME_DIR: dir };
}

function shellOf(netns: TestNetns, dir: string): Pick<Laptop, "start" | "run"> {
  const env = environmentOf(dir);
  const start = (command: string): RunningCommand => {
    // Detach so that ssh can't prompt on the test runner's terminal.
    const child = netns.start("sh", ["-c", `exec 2>&1; ${command}`], {
      cwd: dir,
      env,
      stdio: "pipe",
      detached: true,
    });
    let printed = "";
    child.stdout?.setEncoding("utf8").on("data", (text: string) => {
      printed += text;
    });
    return { child, printed: () => printed, status: once(child, "close").then(([status]) => status) };
  };
  const run = async (command: string, expected = 0) => {
    const { child, printed, status } = start(command);
    child.stdin?.end();
    assert.equal(await status, expected, `${command}: ${printed()}`);
    return printed();
  };
  return { start, run };
}
