// Runs the real udev, systemd-networkd and NetworkManager, configured to manage every interface.

import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { linkGroup, protocolNumber } from "../../src/linux/kernel/marks.ts";
import { until } from "../e2e/until.ts";
import { withNetns } from "../support/netns-fixture.ts";
import { makeDebianRoot } from "../support/peers/debian-root.ts";
import { findProgram } from "../support/peers/programs.ts";
import { buildModule } from "./build-module.ts";

const dir = realpathSync(mkdtempSync(join(tmpdir(), "weft-managers-")));
const root = join(dir, "root");
after(() => rmSync(dir, { recursive: true }));

before(async () => {
  makeDebianRoot(root, ["network-manager", "udev", "systemd", "dbus"], {
    "etc/passwd":
      "root:x:0:0::/:\nsystemd-network:x:100:100::/:\nmessagebus:x:101:101::/:\npolkitd:x:102:102::/:\n",
    "etc/group": "root:x:0:\nsystemd-network:x:100:\nmessagebus:x:101:\n",
    "etc/machine-id": "0123456789abcdef0123456789abcdef\n",
    "etc/systemd/network/10-all.network": "[Match]\nName=*\n[Network]\nConfigureWithoutCarrier=yes\n",
    "etc/NetworkManager/NetworkManager.conf": "[main]\nauth-polkit=false\ndns=none\nno-auto-default=*\n",
  });
  (await buildModule("contents")).addSystemFiles(root);
});

const own = { bridge: "custom0", veth: "veth0123456789a", peer: "weft-dns-peer" } as const;
/** Named like Docker's interfaces. */
const foreign = { bridge: "br-0123456789ab", veth: "veth0123456", peer: "eth0" } as const;
const createLinks = `ip link add ${own.bridge} group ${linkGroup} up type bridge
  ip link add ${own.veth} group ${linkGroup} master ${own.bridge} up type veth peer ${own.peer}
  ip address add 10.1.0.1/24 dev ${own.bridge}
  ip route add 10.2.0.0/24 dev ${own.bridge} proto ${protocolNumber}
  ip link add ${foreign.bridge} up type bridge
  ip address add 10.3.0.1/24 dev ${foreign.bridge}
  ip link add ${foreign.veth} up type veth peer ${foreign.peer}
  for link in ${own.peer} ${foreign.peer}; do ip link set $link up; done`;

/** udev also hears about the real machine's devices, so it keeps only the rules for network interfaces. */
const withUdev = `mount -t sysfs none sys
  find lib/udev/rules.d -type f ! -name '*-net-*' -delete
  chroot . /lib/systemd/systemd-udevd --daemon
  ${createLinks}
  SYSTEMD_IGNORE_CHROOT=1 chroot . udevadm settle`;
/** A read-only /sys tells daemons not to wait for udev. */
const withoutUdev = `mount -t sysfs -o ro none sys\n${createLinks}`;
const networkManager = "chroot . dbus-daemon --system; chroot . NetworkManager";

/** Runs `setup` in new namespaces, and passes `work` a shell in them. Both start in the Debian root. */
function withDaemons(setup: string, work: (run: (script: string) => string) => Promise<void>) {
  return withNetns(1, async ([netns]) => {
    const ready = join(dir, "ready");
    rmSync(ready, { force: true });
    const script = `umask 022; chmod 755 '${root}'; mount --bind '${root}' '${root}'; cd '${root}'
      mkdir -p dev proc run sys; ln -sfn /run var/run
      mount -t proc none proc; mount -t tmpfs none dev; mount -t tmpfs -o mode=755 none run
      cp -a /dev/null /dev/urandom dev; mkdir -p run/dbus run/systemd
      ${setup}
      touch '${ready}'; exec sleep infinity`;
    const args = ["--mount", "--uts", "--pid", "--fork", "sh", "-ec", script];
    const child = netns.start(findProgram("unshare"), args, { stdio: ["ignore", "ignore", "inherit"] });
    const exited = once(child, "exit");
    await until("the daemons have started", () => existsSync(ready) || child.exitCode !== null);
    assert.equal(child.exitCode, null);
    const init = readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, "utf8").trim();
    try {
      await work((command) =>
        netns.exec("nsenter", "-t", init, "-m", "-p", "-w", "sh", "-c", command).trim(),
      );
    } finally {
      process.kill(Number(init), "SIGKILL");
      await exited;
    }
  });
}

test("udev assigns MAC addresses only to other interfaces", () =>
  withDaemons(withUdev, async (run) => {
    const NET_ADDR_SET = "3";
    const isAssigned = (link: string) => run(`cat sys/class/net/${link}/addr_assign_type`) === NET_ADDR_SET;
    assert.deepEqual(Object.values(own).map(isAssigned), [false, false, false]);
    assert.deepEqual(Object.values(foreign).map(isAssigned), [true, true, true]);
  }));

test("systemd-networkd keeps weft's addresses, routes and bridge ports despite a catch-all match", () =>
  withDaemons(`${withUdev}\nchroot . /lib/systemd/systemd-networkd 2> /dev/null &`, async (run) => {
    const stateOf = (link: string) =>
      run(`grep -s ^ADMIN_STATE run/systemd/netif/links/$(cat sys/class/net/${link}/ifindex) | cut -d= -f2`);
    for (const link of Object.values(foreign))
      await until(`${link} is managed`, () => ["configuring", "configured"].includes(stateOf(link)));
    for (const link of Object.values(own))
      await until(`${link} is unmanaged`, () => stateOf(link) === "unmanaged");
    await until("the other bridge has lost its address", () => run("ip route show 10.3.0.0/24") === "");
    assert.match(run(`ip route show dev ${own.bridge}`), /^10\.1\.0\.0\/24 .*\n10\.2\.0\.0\/24 /);
    assert.ok(run(`ip link show master ${own.bridge}`).includes(own.veth));
  }));

for (const [host, setup, links] of [
  ["with udev", withUdev, Object.values(own)],
  ["without udev", withoutUdev, [own.veth, own.peer]],
] as const) {
  test(`NetworkManager manages only other interfaces on a host ${host}`, () =>
    withDaemons(`${setup}\n${networkManager}`, async (run) => {
      const unmanaged = 10; // NM_DEVICE_STATE_UNMANAGED
      const stateOf = (link: string) =>
        Number.parseInt(run(`chroot . nmcli -g GENERAL.STATE device show ${link} || true`), 10);
      for (const link of Object.values(foreign))
        await until(`${link} is managed`, () => stateOf(link) > unmanaged);
      for (const link of links) assert.equal(stateOf(link), unmanaged, link);
    }));
}
