// Tests the map in Chromium while a client's node loses power. The map reaches the manager as a laptop does, through
// `weft -H ssh://… ui`. A script stands in for OpenSSH, which test/packaging/laptop.full.test.ts covers.
import assert from "node:assert/strict";
import { clusterTests, type TestNode } from "../../../e2e/cluster/test-cluster.ts";
import { until } from "../../../e2e/until.ts";
import { withFakeSsh } from "../../ssh/fake-ssh.ts";
import { startUi } from "../running-ui.ts";
import { type MapPage, withMap } from "./map-page.ts";

const attached = { state: "attached" } as const;
const detached = { state: "detached" } as const;

/** Holds one idle connection to the database, as a pool does. */
const pool = "sleep 100000 | nc db 5432";

function run(node: TestNode, name: string, script: string, ...options: readonly string[]) {
  const rootfs = ["--rootfs", "/var/lib/rootfs"];
  return node.ok("run", "-d", "--name", name, "--network", "back", ...options, ...rootfs, "sh", "-c", script);
}

function withMapOverSsh(manager: TestNode, work: (map: MapPage) => Promise<void>): Promise<void> {
  return withFakeSsh("", async (ssh) => {
    const ui = await startUi(["-H", `ssh://root@node1${manager.socketPath}`, "ui", "--no-open"], ssh.env);
    await withMap(ui.url, work).finally(ui.stop);
    assert.deepEqual([ui.errors(), ssh.logins().length], ["", 1]);
  });
}

clusterTests({ cleanUp: false })(
  "a connection ends when its client loses power, and the next owner of the address doesn't inherit it",
  async ({ lab, nodes: [one, two, three] }) => {
    await one.ok("network", "create", "-d", "overlay", "back");
    await run(two, "db", "exec nc -ll -p 5432 -e cat");
    await run(one, "api", pool);
    await run(three, "worker", pool);
    // This client starts again after the power failure, but doesn't reconnect.
    await run(three, "report", "exec sleep 100000", "--restart", "always");
    await three.ok("exec", "report", "sh", "-c", `(${pool}) >/dev/null 2>&1 &`);
    const address = (await three.container("worker")).address("ipv4");
    const clients = async (node: TestNode) =>
      (await node.ok("flows", "--to", "db", "--port", "5432"))
        .match(/api|worker|report|queue|\d+\.\d+\.\d+\.\d+/g)
        ?.sort();
    await until("all clients are connected", async () => (await clients(one))?.length === 3);

    /** Also checks the database's own node, which can't ask the others. */
    const assertOnlyApi = async () => {
      for (const node of [one, two]) assert.deepEqual(await clients(node), ["api"]);
      const policies = await one.ok("policy", "suggest", "back", "--for", "2s");
      assert.match(policies, /container: api/);
      assert.doesNotMatch(policies, /worker|report|queue|cidr/);
    };

    await withMapOverSsh(one, async (map) => {
      await map.line("allowed", "worker", "db").waitFor(attached);
      await map.button("Trace").click();
      await map.card("worker").click();
      await map.card("db").click();
      await map.panel.getByRole("status").getByText("worker can reach").waitFor();
      await map.button("Close").click();

      // A lab node starts again right after it loses power, so the cuts keep it out of the cluster.
      for (const { name } of [one, two]) await lab.ok("cut", name, three.name);
      await lab.ok("reboot", three.name);
      await map.line("allowed", "worker", "db").waitFor(detached);
      await map.card("worker", ".warning").getByText("node unreachable").waitFor();

      await lab.ok("heal");
      await map.card("node3").getByText("worker, ready").waitFor();
      await map.card("report").getByText("running").waitFor();
      await three.ok("rm", "-f", "worker");
      await run(three, "queue", "exec sleep 100000", "--ip", address);
      await map.card("queue").waitFor();
      await assertOnlyApi();
      assert.equal(await map.line("allowed", "queue", "db").count(), 0);
    });

    // Once nobody watches the network, flows come from the database's sockets, one of which is still half-open.
    assert.ok((await (await two.container("db")).exec("ss", "-tn")).includes(`${address}]:`));
    await assertOnlyApi();
    await lab.ok("kill", two.name);
    await lab.ok("start", two.name);
    await withMapOverSsh(one, async (map) => {
      await map.line("allowed", "api", "db").waitFor(attached);
      await assertOnlyApi();
      assert.equal(await map.line("allowed", "queue", "db").count(), 0);
      await three.ok("exec", "queue", "sh", "-c", "echo | nc db 5432");
      await map.line("allowed", "queue", "db").waitFor(attached);
    });
  },
);
