import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { type TestDaemon, withDaemon } from "../../e2e/daemon/test-daemon.ts";
import { needsKernel } from "../../support/needs-kernel.ts";

needsKernel("NFS");

/**
 * Starts the kernel NFS server in the current network namespace and exports $0/export. It fills the export
 * caches directly (nfsd(7)) instead of running rpc.mountd, whose Debian package would start a server on the
 * host. The flags value 9218 means fsid, no_subtree_check and insecure (any source port).
 */
const startServer = `mount -t tmpfs tmpfs "$0/export"; mount -t nfsd nfsd "$0/nfsd"; cd "$0/nfsd"
ip link set lo up
echo "-3 +4" > versions
echo 10 > nfsv4gracetime
echo 1 > threads
echo "nfsd 127.0.0.1 2147483647 client" > /proc/net/rpc/auth.unix.ip/channel
echo "client $0/export 2147483647 9218 65534 65534 0" > /proc/net/rpc/nfsd.export/channel
printf '%s\\n' "client 1 \\\\x00000000 2147483647 $0/export" > /proc/net/rpc/nfsd.fh/channel`;
const stopServer = 'echo 0 > "$0/nfsd/threads"; umount -l "$0/nfsd" "$0/export"';

/** Runs `work` against a daemon with an NFS volume named `shared`. `read` reads from the server. */
function withNfsVolume(
  work: (daemon: TestDaemon, read: (file: string) => string) => Promise<void>,
): Promise<void> {
  return withDaemon(async (daemon) => {
    const { dir, netns } = daemon;
    for (const name of ["export", "nfsd"]) mkdirSync(join(dir, name));
    netns.exec("sh", "-ec", startServer, dir);
    try {
      const options = ["type=nfs", "o=addr=localhost,nfsvers=4,soft", "device=:/"];
      await daemon.ok("volume", "create", ...options.flatMap((option) => ["-o", option]), "shared");
      await work(daemon, (file) => readFileSync(join(dir, "export", file), "utf8"));
    } finally {
      netns.exec("sh", "-c", stopServer, dir);
    }
  });
}

test("stores a container's files on an NFS server specified by hostname", () =>
  withNfsVolume(async (daemon, read) => {
    await daemon.ok(..."run --rm -v shared:/data --rootfs / sh -c".split(" "), "echo hello > /data/file");
    await daemon.ok("volume", "rm", "shared");
    assert.equal(read("file"), "hello\n");
  }));

test("a service with an NFS volume stops its old container before starting the replacement", () =>
  withNfsVolume(async (daemon, read) => {
    daemon.netns.exec(
      "sh",
      "-ec",
      "ip link add eth0 up type veth peer eth1; ip link set eth1 up; ip address add 192.0.2.1/24 dev eth0",
    );
    await daemon.ok("cluster", "init", "--advertise-addr", "192.0.2.1");
    const writer =
      "trap 'sleep 2; echo stop >> /data/log; exit' TERM; echo start >> /data/log; sleep 900 & wait";
    await daemon.ok(
      ..."service create --name db --mount source=shared,target=/data --rootfs / sh -c".split(" "),
      writer,
    );
    await daemon.ok("service", "update", "--force", "db");
    const [node] = await daemon.client.clusterVolumes();
    assert.deepEqual(
      node?.Items.map(({ BoundTo }) => BoundTo),
      [[]],
    );
    await daemon.ok("service", "scale", "db=0");
    assert.equal(read("log"), "start\nstop\nstart\nstop\n");
    daemon.netns.exec("ip", "link", "delete", "eth0");
  }));
