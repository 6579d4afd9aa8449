// Reruns the exec and confinement tests on a simulated host that has only crun and cgroup v2.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdtempSync } from "node:fs";
import { delimiter, join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { crunDir } from "../../support/peers/crun.ts";

const cgroupRoot = existsSync("/sys/fs/cgroup/unified") ? "/sys/fs/cgroup/unified" : "/sys/fs/cgroup";

/** Test files, with a pattern if only some of their tests apply. The other attacks depend on details of runc. */
const files = [
  ["attached-exec"],
  ["confined-process"],
  ["confinement"], // includes the attacks on the host's console and their controls
  ["launcher-attach"],
  ["launcher-cleanup"],
  ["run-check"],
  ["../../e2e/daemon/attacks-runtime.full", "working directory|signal host processes|keyrings"],
  ["../../e2e/daemon/attacks-net-admin.full", "device nodes"],
] as const;

const enterNamespaces = 'echo $$ > "$0/cgroup.procs"; exec unshare --mount --cgroup "$@"';
/**
 * A cgroup that holds processes can't delegate controllers, so the tests move into a child. They get copies of
 * the device files, because some releases of crun change their owner.
 */
const prepareHost = `
  umount --recursive --lazy /sys/fs/cgroup
  mount -t tmpfs none /sys/fs/cgroup
  for name in null zero full random urandom tty console; do
    cp -a /dev/$name /sys/fs/cgroup
    mount --bind /sys/fs/cgroup/$name /dev/$name
  done
  umount /sys/fs/cgroup
  mount -t cgroup2 none /sys/fs/cgroup
  chmod 755 /sys/fs/cgroup
  mkdir /sys/fs/cgroup/init
  echo $$ > /sys/fs/cgroup/init/cgroup.procs
  for runc in $(PATH=$PATH:/usr/local/sbin:/usr/sbin which -a runc); do mount --bind /etc/os-release $runc; done
  exec "$0" "$@"`;

for (const suite of ["trixie", "forky"] as const)
  for (const [name, pattern = "."] of files)
    test(`${name} passes with crun from Debian ${suite}`, (t) => {
      const env = { PATH: [crunDir(suite), process.env.PATH].join(delimiter) };
      const cgroup = mkdtempSync(join(cgroupRoot, "crun-test-"));
      t.after(() => execFileSync("find", [cgroup, "-type", "d", "-delete"]));
      const file = fileURLToPath(new URL(`${name}.test.js`, import.meta.url));
      const node = [process.execPath, "--test-reporter=tap", `--test-name-pattern=${pattern}`, file];
      const args = ["-ec", enterNamespaces, cgroup, "sh", "-ec", prepareHost, ...node];
      const { status, stdout, stderr } = spawnSync("sh", args, { env, encoding: "utf8", timeout: 120_000 });
      assert.equal(status, 0, stdout + stderr);
      assert.match(stdout, /^# pass [1-9]/m);
    });
