import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdtempSync } from "node:fs";
import { delimiter, join } from "node:path";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { crunDir, crunSuites } from "../../support/peers/crun.ts";

const cgroupRoot = existsSync("/sys/fs/cgroup/unified") ? "/sys/fs/cgroup/unified" : "/sys/fs/cgroup";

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

/** The default runtime is crun only if weft can't find runc, so no container can fall back to runc. */
const assertCrun = `data:text/javascript,
  import { ociRuntime } from "${new URL("../../../src/core/programs.ts", import.meta.url)}";
  if (ociRuntime().binary !== "crun") throw new Error("the runtime is not crun");`;

/**
 * Reruns test files on a simulated host that has only crun and cgroup v2. Names are relative to this directory. A
 * pattern selects tests by title.
 */
export function rerunWithCrun(files: readonly (readonly [name: string, pattern?: string])[]): void {
  for (const suite of crunSuites)
    for (const [name, pattern = "."] of files)
      test(`${name} passes with crun from Debian ${suite}`, async (t) => {
        await setImmediate(); // lets the reporter print the previous result
        const env = { PATH: [crunDir(suite), process.env.PATH].join(delimiter), TMPDIR: process.env.TMPDIR };
        const cgroup = mkdtempSync(join(cgroupRoot, "crun-test-"));
        t.after(() => execFileSync("find", [cgroup, "-type", "d", "-delete"]));
        const file = fileURLToPath(new URL(`${name}.test.ts`, import.meta.url));
        const node = [
          process.execPath,
          `--import=${assertCrun}`,
          "--test-reporter=tap",
          `--test-name-pattern=${pattern}`,
          file,
        ];
        const args = ["-ec", enterNamespaces, cgroup, "sh", "-ec", prepareHost, ...node];
        const { status, stdout, stderr } = spawnSync("sh", args, { env, encoding: "utf8", timeout: 900_000 });
        assert.equal(status, 0, stdout + stderr);
        assert.match(stdout, /^# pass [1-9]/m);
      });
}
