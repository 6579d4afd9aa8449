import assert from "node:assert/strict";
import { type ChildProcess, execFileSync } from "node:child_process";
import { once } from "node:events";
import {
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { installClient } from "../cli/client-installation.ts";
import { type TestNetns, withNetns } from "../netns-fixture.ts";
import { findProgram } from "../peers/programs.ts";
import { bootSystemdHost, type SystemdHost } from "../peers/systemd-host.ts";
import { makePackage } from "./make-package.ts";

/** A shell command that runs on the laptop. */
export interface Running {
  readonly child: ChildProcess;
  /** Its output and its errors so far. */
  readonly printed: () => string;
  readonly status: Promise<number | null>;
}

/** A machine with ssh and with a weft that lacks its native modules, and the new hosts a, b and c, which it reaches by these names. */
export interface Laptop {
  /**
   * The working folder, and HOME. It has weft's Debian package as `weft_*.deb`, and that package's files in `root`. The laptop's ssh reads
   * `ssh_config` and `known_hosts`.
   */
  readonly folder: string;
  readonly hosts: Readonly<Record<"a" | "b" | "c", SystemdHost>>;
  start(command: string): Running;
  /** Runs a shell command, which has to end with `status`. Returns its output and its errors. */
  run(command: string, status?: number): Promise<string>;
}

const names = ["a", "b", "c"] as const;

/** Runs `work` with a laptop at 192.0.2.100, and with hosts from 192.0.2.1 on. The laptop knows their host keys. With `isInstalled`, the hosts have weft. */
export async function withLaptop(
  work: (laptop: Laptop) => Promise<void>,
  { isInstalled = false } = {},
): Promise<void> {
  const folder = realpathSync(mkdtempSync(path.join(tmpdir(), "weft-laptop-")));
  const booted: SystemdHost[] = [];
  try {
    const architecture = makePackage(folder);
    renameSync(path.join(folder, architecture), path.join(folder, "root"));
    const publicKey = setUpLaptop(folder);
    await withNetns(["laptop", ...names], async (netns) => {
      const boot = async (name: (typeof names)[number]) => {
        const address = `192.0.2.${names.indexOf(name) + 1}`;
        plugIn(netns.laptop, netns[name], address);
        const packageRoot = isInstalled ? path.join(folder, "root") : undefined;
        const host = await bootSystemdHost(netns[name], path.join(folder, name), publicKey, packageRoot);
        booted.push(host);
        const append = (file: string, text: string) =>
          writeFileSync(path.join(folder, file), text, { flag: "a" });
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
        await work({ folder, hosts, ...shellOf(netns.laptop, folder) });
      } finally {
        for (const host of booted) await host.close();
      }
    });
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** Returns the user's public key. */
function setUpLaptop(folder: string): string {
  const inFolder = (file: string) => path.join(folder, file);
  mkdirSync(inFolder("bin"));
  symlinkSync(installClient(inFolder("client")), inFolder("bin/weft"));
  symlinkSync(process.execPath, inFolder("bin/node"));
  // ssh finds its configuration by /etc/passwd, and not by HOME.
  writeFileSync(inFolder("bin/ssh"), `#!/bin/sh\nexec ${findProgram("ssh")} -F ${folder}/ssh_config "$@"\n`, {
    mode: 0o755,
  });
  writeFileSync(
    inFolder("ssh_config"),
    `IdentityFile ${folder}/key\nUserKnownHostsFile ${folder}/known_hosts\n`,
  );
  execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", inFolder("key")]);
  return readFileSync(inFolder("key.pub"), "utf8").trim();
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

function shellOf(netns: TestNetns, folder: string): Pick<Laptop, "start" | "run"> {
  const env = { PATH: `${folder}/bin:/usr/bin:/bin`, HOME: folder };
  const start = (command: string): Running => {
    // Detached, so that ssh cannot ask on the terminal of whoever runs the tests.
    const child = netns.start("sh", ["-c", `exec 2>&1; ${command}`], {
      cwd: folder,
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
  const run = async (command: string, wanted = 0) => {
    const { child, printed, status } = start(command);
    child.stdin?.end();
    assert.equal(await status, wanted, `${command}: ${printed()}`);
    return printed();
  };
  return { start, run };
}
