import assert from "node:assert/strict";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { ConsoleSession } from "../docs/console-session.ts";
import { type TestNetns, withNetns } from "../support/netns-fixture.ts";

/** A simulated Debian host that does not have Node.js installed. */
export interface DebianHost {
  readonly netns: TestNetns;
  /** Runs a shell command, asserts that it succeeds, and returns its output. */
  run(command: string): Promise<string>;
}

/**
 * Runs `work` on an overlay of this machine's filesystem with Node and weft removed. `packages` is mounted at
 * /run/packages. File changes stay in memory and are visible under /run/changes.
 */
export async function withDebianHost(
  packages: string,
  work: (host: DebianHost) => Promise<void>,
): Promise<void> {
  await withNetns(["host"], async ({ host: netns }) => {
    netns.exec("ip", "link", "set", "lo", "up");
    const dir = realpathSync(mkdtempSync(path.join(tmpdir(), "weft-debian-")));
    const env = { PATH: "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", HOME: "/root" };
    const session = new ConsoleSession(netns, { cwd: dir, env, prepare: fileSystem(packages) });
    const run = async (command: string) => {
      const { status, printed } = await session.type(command);
      assert.equal(status, 0, `${command}: ${printed}`);
      return printed;
    };
    try {
      await work({ netns, run });
    } finally {
      await session.type("weft down --purge -f > /dev/null 2>&1");
      await session.close();
      rmSync(dir, { recursive: true });
    }
  });
}

/**
 * Returns shell commands that pivot into the test host's root. /var/lib is a plain directory because weft
 * creates overlays there, and an overlayfs upper layer cannot be on another overlayfs.
 */
function fileSystem(packages: string): string {
  return `set -e
    mount -t tmpfs none "$PWD" && cd "$PWD"
    mkdir changes work root lib
    mount -t overlay -o "lowerdir=/,upperdir=$PWD/changes,workdir=$PWD/work" none root
    cp -a /var/lib/dpkg lib
    mount --bind lib root/var/lib
    for folder in run tmp; do mount -t tmpfs none root/$folder; done
    mkdir root/run/packages root/run/changes
    mount --bind '${packages}' root/run/packages
    mount --bind changes root/run/changes
    for folder in proc dev sys; do mount --rbind /$folder root/$folder; done
    cd root
    pivot_root . mnt
    umount --lazy /mnt
    for program in node weft; do
      while file=$(command -v $program); do rm "$file"; done
    done
    set +e`;
}
