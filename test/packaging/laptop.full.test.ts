// Runs through docs/guides/laptop.md with real ssh, sshd, sudo, apt and systemd.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { until } from "../e2e/until.ts";
import { busyboxImage } from "../support/peers/busybox-image.ts";
import { type Laptop, type RunningCommand, withLaptop } from "./laptop.ts";

/** Shell command that kills a host's sshd sessions to simulate a dropped connection. */
const breakConnections = "kill -KILL $(cat /proc/$(cat /run/sshd.pid)/task/*/children)";
/** Shell command that lists weft's installed and staged files on a host. */
const listFiles = "find /usr/lib /usr/bin -maxdepth 1 -name 'weft*' | sort";
const addFirst = "weft node add root@a --init --package weft_*.deb";

const lastLine = (printed: string) => printed.trimEnd().split("\n").at(-1) ?? "";

test("creates a cluster on fresh hosts and deploys a stack from a laptop", (t) =>
  withLaptop(async (laptop) => {
    await laptop.run("weft context create prod --host ssh://root@a && weft context use prod");
    for (const step of [
      failedChecksChangeNothing,
      resumesInterruptedInstall,
      joinsHosts,
      neverDowngrades,
      uploadsLocalFiles,
      reinstallsManager,
      forwardsStreamsAndSignals,
      authenticatesOnce,
    ]) {
      const startedAt = performance.now();
      await step(laptop);
      t.diagnostic(`${step.name}: ${Math.round((performance.now() - startedAt) / 1000)} s`);
    }
  }));

async function failedChecksChangeNothing({ run, hosts: { a } }: Laptop): Promise<void> {
  const errorOf = async (command: string) => lastLine(await run(command, 1));
  a.run("! command -v node && ! command -v runc");
  assert.equal(
    await run("weft ps", 1),
    "weft: weft is not installed on a. Install it with `weft node add root@a`, adding --init if it is the cluster's first server\n",
  );
  assert.match(
    await run("weft -H ssh://nobody@a ps", 1),
    /^weft: SSH authentication to a failed \(.*Permission denied.*\n$/,
  );
  assert.match(
    await run("weft -H ssh://a:23 ps", 1),
    /^weft: cannot reach a over SSH: .*Connection refused\n$/,
  );

  await run('mv known_hosts right_hosts && echo "192.0.2.1 $(cat key.pub)" > known_hosts');
  assert.match(
    await run(addFirst, 1),
    /^weft: the host key for a does not match the one in \S+known_hosts:1\. .*\n$/,
  );
  await run(": > known_hosts");
  assert.match(await run(addFirst, 1), /^weft: unknown SSH host key for a\. Run `ssh root@a` .*\n$/);
  await run("test ! -s known_hosts && mv right_hosts known_hosts");

  assert.match(
    await errorOf("weft node add guest@a --init"),
    /^weft: guest@a is not root and cannot use sudo/,
  );
  a.run("mount -o remount,size=200m /var/lib");
  assert.match(await errorOf(addFirst), /^weft: not enough disk space on a\. Free up \S+ in \/usr/);
  a.run("mount -o remount,size=2g /var/lib");
  assert.equal(a.run(listFiles), "");
}

async function resumesInterruptedInstall({ run, start, hosts: { a } }: Laptop): Promise<void> {
  const connectionLost = /^weft: lost the SSH connection to root@a.*\. Run the command again to resume$/;
  const copying = start(addFirst);
  await until(
    "the upload is in progress",
    () => a.run("find /usr/lib/weft-staging.* -size +1M || true") !== "",
    copying.printed,
  );
  a.run(breakConnections);
  assert.equal(await copying.status, 1);
  assert.match(lastLine(copying.printed()), connectionLost);

  // Simulate a power loss: kill the whole SSH session after dpkg has unpacked the package.
  const hook = "/etc/dpkg/dpkg.cfg.d/break";
  a.run(
    `echo 'post-invoke=if [ -e /usr/bin/weft ]; then systemctl kill --signal KILL ssh; sleep 60; fi' > ${hook}`,
  );
  assert.match(lastLine(await run(addFirst, 1)), connectionLost);
  a.run(`rm ${hook} && systemctl restart ssh`);
  assert.match(a.run("dpkg-query --status weft"), /^Status: install ok unpacked$/m);

  const printed = await run(addFirst);
  assert.match(printed, /^a: inspecting.*^a: copying.*^a: installing weft.*^a: creating/ms);
  assert.match(lastLine(printed), /^a is node \w+ \(a\), a manager at 192\.0\.2\.1\.$/);
  assert.equal(a.run("systemctl is-enabled weft; systemctl is-active weft"), "enabled\nactive\n");
  assert.equal(a.run(listFiles), "/usr/bin/weft\n/usr/lib/weft\n");

  const again = await run(addFirst);
  assert.equal(lastLine(again), lastLine(printed));
  assert.doesNotMatch(again, /copying|installing|creating/);
}

/** Command line that runs the packaged build of weft on the laptop. */
const packagedWeft = "root/usr/lib/weft/node/bin/node root/usr/bin/weft";

async function joinsHosts({ run, hosts: { b, c } }: Laptop): Promise<void> {
  b.run("echo 'echo Welcome; echo to b >&2' > /home/admin/.bashrc && usermod --shell /bin/bash admin");
  assert.match(
    lastLine(await run(`${packagedWeft} node add admin@b`)),
    /^b is node \w+ \(b\), a worker at 192\.0\.2\.2\.$/,
  );
  assert.match(
    await run("weft -H ssh://admin@b ps", 1),
    /^weft: admin@b does not have permission to access the daemon socket on b\. .*usermod -aG weft admin`.*\?sudo'\n$/,
  );
  assert.equal(await run("weft -H 'ssh://admin@b?sudo' ps -q"), "");
  assert.match(
    lastLine(await run("weft node add admin@b --init", 1)),
    /^weft: b is already a worker in a cluster/,
  );

  await run("weft node add root@c --init");
  assert.equal(await run("weft context show"), "c\n");
  await run("weft context use prod");
  assert.match(lastLine(await run("weft node add root@c", 1)), /^weft: c belongs to another cluster/);
  c.run("weft cluster leave --force && systemctl stop weft");
  assert.match(
    await run("weft -H ssh://root@c doctor", 1),
    /^weft: cannot reach .* `systemctl enable --now weft`\n$/,
  );
  assert.match(
    await run("weft node add root@c --manager"),
    /^c is node \w+ \(c\), a manager at 192\.0\.2\.3\.$/m,
  );
  assert.match(await run("weft node add admin@b --manager"), /^b is node \w+ \(b\), a manager at /m);
  const nodes = () => run("weft node ls --format '{{.Hostname}} {{.Role}} {{.Status}}'");
  await until(
    "all nodes are ready",
    async () => (await nodes()) === "a manager ready\nb manager ready\nc manager ready\n",
  );
}

async function neverDowngrades({ run, hosts: { b } }: Laptop): Promise<void> {
  const version = b.run("weft --version").trim().split(" ").at(-1);
  const fakeVersion = (from: string | undefined, to: string) =>
    b.run(`cd /usr/lib/weft/dist/bundle && rm -f *.cache && sed -i 's/"${from}"/"${to}"/' program.cjs`);
  const daemon = () => b.run("systemctl show --property MainPID weft");
  const before = daemon();
  const add = "weft node add root@b";
  fakeVersion(version, "99.0.0");
  assert.match(await run(add), /^b: weft 99\.0\.0 is already installed/m);
  assert.equal(daemon(), before);
  fakeVersion("99.0.0", "0.0.1");
  assert.match(await run(add), /^b: installing weft \(replacing 0\.0\.1\)/m);
  assert.notEqual(daemon(), before);
  assert.equal(
    b.run(`weft --version; ${listFiles}`),
    `weft version ${version}\n/usr/bin/weft\n/usr/lib/weft\n`,
  );
}

const composeFile = `
services:
  web:
    image: box
    command: httpd -f -h /site
    stop_signal: SIGKILL
    configs: [{ source: page, target: /site/index.html }]
    deploy:
      placement: { constraints: [node.hostname==b] }
    ports: ["8080:80"]
configs:
  page: { file: ./index.html }
`;

async function uploadsLocalFiles({ run, dir }: Laptop): Promise<void> {
  await busyboxImage(dir);
  await run("weft image import rootfs.tar box && weft -H ssh://root@b image import - box < rootfs.tar");
  writeFileSync(path.join(dir, "compose.yaml"), composeFile);
  await run("echo hello > index.html && weft stack deploy --resolve-image never -c compose.yaml shop");
  assert.equal(await run("busybox wget -qO- http://192.0.2.2:8080/"), "hello\n");
  await run(
    "echo secret > passphrase && weft cluster backup --passphrase-file passphrase cluster.backup && test -s cluster.backup",
  );
  assert.match(
    await run("weft run -d -v ./site:/site box", 125),
    /^weft: .*cannot use local path \.\/site with a remote daemon/,
  );
  assert.match(
    await run("weft down", 1),
    /\. Run `ssh root@a weft down`, or use weft --context default to target this machine\n$/,
  );
}

/** Checks that weft can be reinstalled on the manager, which restarts the daemon the CLI is using. */
async function reinstallsManager({ run, hosts: { a } }: Laptop): Promise<void> {
  const daemon = () => a.run("systemctl show --property MainPID weft");
  const before = daemon();
  assert.match(
    lastLine(await run("weft node add root@a --reinstall --package .")),
    /^a is node \w+ \(a\), a manager/,
  );
  assert.notEqual(daemon(), before);
}

async function forwardsStreamsAndSignals({ run, start, hosts: { a } }: Laptop): Promise<void> {
  const shows = ({ printed }: RunningCommand, text: string) =>
    until(`the output contains ${text}`, () => printed().includes(text), printed);
  await run("weft service exec -i shop_web cat < rootfs.tar | cmp - rootfs.tar");
  assert.equal(await run("echo hi | weft run --rm -i box sh -c 'cat; exit 3'", 3), "hi\n");

  const shell = start("script -qec 'weft service exec -it shop_web sh' /dev/null");
  await shows(shell, "# ");
  shell.child.stdin?.write("test -t 0 && exit 4\n");
  assert.equal(await shell.status, 4, shell.printed());

  // Without -t, the local terminal turns Ctrl-C into SIGINT, which also reaches ssh.
  const waiting = `trap \\"echo caught; exit 5\\" INT; echo ready; while :; do sleep 0.1; done`;
  const attached = start(`script -qec "exec weft run --rm box sh -c '${waiting}'" /dev/null`);
  await shows(attached, "ready");
  attached.child.stdin?.write("\x03");
  assert.equal(await attached.status, 5, attached.printed());
  assert.match(attached.printed(), /caught/);

  const forward = start("exec weft port-forward 8000:shop_web:80");
  await shows(forward, "Forwarding");
  assert.equal(await run("busybox wget -qO- http://127.0.0.1:8000/"), "hello\n");
  const ui = start("exec weft ui --no-open");
  await shows(ui, "http://127.0.0.1");
  const address = lastLine(ui.printed());
  assert.match(await run(`busybox wget -qO- ${address}page.js`), /Tidy up/);
  const page = start(`exec busybox wget -qO- ${address}snapshot`);
  await shows(page, "service:shop_web");
  a.run(breakConnections);
  for (const command of [forward, ui]) {
    assert.equal(await command.status, 1);
    assert.match(lastLine(command.printed()), /^weft: lost the SSH connection to root@a/);
  }
  await page.status;
}

/** Expects one password prompt, even though `weft status` sends several concurrent requests. */
async function authenticatesOnce({ start, hosts: { a } }: Laptop): Promise<void> {
  a.run("echo admin:secret | chpasswd && rm /home/admin/.ssh/authorized_keys");
  for (const [command, expected] of [
    ["weft -H ssh://admin@a?sudo status", /shop_web/],
    ["weft node add admin@a --init", /is node/],
  ] as const) {
    const { child, printed, status } = start(`script -qec '${command}' /dev/null`);
    await until("ssh prompts for a password", () => printed().includes("password:"), printed);
    child.stdin?.write("secret\n");
    await status;
    assert.match(printed(), expected);
    assert.equal(printed().match(/password:/g)?.length, 1);
  }
}
