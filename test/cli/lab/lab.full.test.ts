import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { makeBusyboxRoot } from "../../containers/runtime/busybox-root.ts";
import { until } from "../../e2e/until.ts";
import { TestLab } from "./test-lab.ts";

async function withLab(work: (lab: TestLab) => Promise<void>): Promise<void> {
  const lab = new TestLab();
  try {
    await work(lab);
  } catch (error) {
    await lab.remove().catch(() => {}); // don't mask the original error
    throw error;
  }
  await lab.remove();
}

test("lab nodes run containers and recover from partitions, daemon crashes and reboots", () =>
  withLab(async (lab) => {
    await lab.ok("up", "--nodes", "2");
    assert.match((await lab.run("up")).stderr, /a lab already exists\. .*`weft lab down`/);
    assert.equal(
      await lab.ok("ps", "--format", "{{.Name}} {{.IPv4}} {{.IPv6}} {{.State}}"),
      "node1 198.18.0.1 fd18::1 running\nnode2 198.18.0.2 fd18::2 running",
    );
    assert.equal(
      await lab.ok("exec", "node1", "weft", "node", "ls", "--format", "{{.Hostname}} {{.Role}}"),
      "node1 manager\nnode2 worker",
    );

    // Use a plain rootfs. overlayfs allows only two levels of nesting, and the test VM and the lab node
    // already use one each.
    for (const name of ["node1", "node2"]) makeBusyboxRoot(join(lab.dir, "nodes", name));
    const weftRun = (...options: readonly string[]) => [
      ..."weft run --rootfs /var/lib/rootfs".split(" "),
      ...options,
    ];
    await lab.ok(
      "exec",
      "node1",
      ...weftRun("-d", "--name", "web", "-m", "64m", "-p", "80:80"),
      "httpd",
      "-f",
    );
    const fetch = weftRun("--rm", "wget", "-qO-", "http://198.18.0.1/etc/passwd");
    const isServed = async () => (await lab.run("exec", "node2", ...fetch)).stdout.startsWith("root:");
    await until("node2 can reach the web server on node1", isServed);

    const reached = async () => {
      const pings = ["198.18.0.1", "fd18::1"].map((address) =>
        lab.run("exec", "node2", "busybox", "ping", "-c1", "-W1", address),
      );
      return (await Promise.all(pings)).map(({ status }) => status === 0);
    };
    await lab.ok("cut", "node1", "node2");
    assert.equal(await lab.ok("ps", "--format", "{{.CutFrom}}"), "node2\nnode1");
    assert.deepEqual(await reached(), [false, false]);
    assert.match((await lab.run("heal", "node1", "node1")).stderr, /Specify two different nodes/);
    assert.deepEqual(await reached(), [false, false]);
    await lab.ok("loss", "node1", "node2", "10%");
    assert.equal(await lab.ok("ps", "--format", "{{.CutFrom}}"), "node2 (10%)\nnode1 (10%)");
    await lab.ok("heal", "node2", "node1");
    // After a failed neighbor lookup, a node waits one second before retrying.
    await until("the nodes reach each other again", async () => (await reached()).every((one) => one));

    await lab.ok("kill", "node1");
    assert.equal(await lab.ok("ps", "--format", "{{.State}}"), "daemon stopped\nrunning");
    assert.ok(await isServed());
    await lab.ok("start", "node1");
    assert.match(await lab.ok("exec", "node1", "weft", "ps"), / Up .* web$/m);

    await lab.ok(
      "exec",
      "node1",
      "sh",
      "-c",
      "touch /etc/kept /run/lost; busybox sleep 1000 > /dev/null 2>&1 &",
    );
    await lab.ok("reboot", "node1");
    assert.equal(
      await lab.ok("exec", "node1", "sh", "-c", "ls /etc/kept /run/lost; pidof busybox; true"),
      "/etc/kept",
    );
    assert.deepEqual(await reached(), [true, true]);
    assert.match(await lab.ok("exec", "node1", "weft", "ps", "-a"), / Exited .* web$/m);

    const { status, stdout } = await lab.run("exec", "node1", "sh", "-c", "hostname; exit 7");
    assert.deepEqual([status, stdout], [7, "node1\n"]);
  }));
