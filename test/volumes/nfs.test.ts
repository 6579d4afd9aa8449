import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { withDaemon } from "../e2e/daemon/test-daemon.ts";
import { needsKernel } from "../needs-kernel.ts";

needsKernel("NFS");

/**
 * Starts the kernel's NFS server in the current network namespace, with the folder $0 as its export. It writes what rpc.mountd would
 * answer (nfsd(7)), because Debian's package with that program would start a server on the machine. 9218 means: with fsid, without a check
 * of subtrees, from any port.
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

test("a volume on an NFS server that is known by its name keeps a container's files there", () =>
  withDaemon(async (daemon) => {
    const { folder, netns } = daemon;
    for (const name of ["export", "nfsd"]) mkdirSync(join(folder, name));
    netns.exec("sh", "-ec", startServer, folder);
    try {
      const options = ["type=nfs", "o=addr=localhost,nfsvers=4,soft", "device=:/"];
      await daemon.ok("volume", "create", ...options.flatMap((option) => ["-o", option]), "shared");
      await daemon.ok(..."run --rm -v shared:/data --rootfs / sh -c".split(" "), "echo hello > /data/file");
      await daemon.ok("volume", "rm", "shared");
      assert.equal(readFileSync(join(folder, "export/file"), "utf8"), "hello\n");
    } finally {
      netns.exec("sh", "-c", stopServer, folder);
    }
  }));
