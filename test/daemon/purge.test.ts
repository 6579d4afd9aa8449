import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { networkLossWarnings } from "../../src/daemon/index.ts";
import { removeTasks } from "../../src/daemon/purge.ts";
import { disconnectUsers } from "../../src/engines/index.ts";
import type { ExecutorContainer } from "../../src/services/agent/executor.ts";
import { temporaryDir } from "../core/store/temporary-dir.ts";
import { type TestDaemon, withDaemon } from "../e2e/daemon/test-daemon.ts";
import { FakeEngine } from "../engines/fake-engine.ts";

test("purge keeps named volumes unless --volumes is passed", () =>
  withDaemon(async (daemon) => {
    const rows = join((await daemon.client.createVolume({ Name: "db" })).Mountpoint, "rows");
    writeFileSync(rows, "42");
    assert.match(await daemon.ok("down", "--purge", "-f"), /^Kept the named volumes in \S+\/root\/volumes\./);
    assert.deepEqual([readdirSync(daemon.root), readFileSync(rows, "utf8")], [["volumes"], "42"]);
    await daemon.start();
    assert.equal(await daemon.ok("volume", "ls", "-q"), "db");
    assert.equal(await daemon.ok("down", "--purge", "--volumes", "-f"), "");
    assert.equal(existsSync(daemon.root), false);
  }));

const driverModule = `import { writeFileSync } from "node:fs";
export default ({ NativeDriver }) => new (class extends NativeDriver {
  name = "custom";
  capabilities = { scope: "local", needsAddresses: true, names: true, imperative: true };
  checkNetwork() { return { skipGateway: [] }; }
  planNetwork() { return []; }
  planEndpoint() { return []; }
  async deleteNetwork() { writeFileSync(new URL("deleted", import.meta.url), ""); }
})();`;

/** Creates a network with a JavaScript driver, stops the daemon and returns the module path. */
async function createCustomNetwork(daemon: TestDaemon): Promise<string> {
  const module = join(daemon.dir, "driver.mjs");
  const config = join(daemon.dir, "weft.json");
  writeFileSync(module, driverModule);
  writeFileSync(config, JSON.stringify({ "weft-drivers": [module] }));
  await daemon.start("--config", config);
  await daemon.ok("network", "create", "-d", "custom", "net");
  await daemon.kill("SIGTERM");
  return module;
}

const purge = (daemon: TestDaemon) =>
  daemon.weft("down", "--purge", "-f", ...daemon.dirs, "--netns", daemon.netns.path);

test("purge deletes networks that were created by a custom JavaScript driver", () =>
  withDaemon(
    async (daemon) => {
      await createCustomNetwork(daemon);
      assert.deepEqual(await purge(daemon), { status: 0, stdout: "", stderr: "" });
      assert.ok(existsSync(join(daemon.dir, "deleted")));
    },
    { started: false },
  ));

test("purge prints a warning and exits with code 1 if a driver cannot clean up", () =>
  withDaemon(
    async (daemon) => {
      rmSync(await createCustomNetwork(daemon));
      const { status, stderr } = await purge(daemon);
      assert.match(
        stderr,
        /^weft: warning: a driver could not clean up: .*custom.*\nweft: purge incomplete.*\n$/,
      );
      assert.equal(status, 1);
    },
    { started: false },
  ));

test("warns about each standalone Docker container that a purge would disconnect", async (t) => {
  const Socket = join(temporaryDir(t), "docker.sock");
  const engines = [{ Name: "docker", Socket }] as const;
  assert.match((await networkLossWarnings(engines, [])).join(), /^cannot list the containers in docker/);
  const engine = new FakeEngine("");
  await engine.listen(Socket);
  t.after(() => engine.close());
  engine.networks.set("1", { Name: "app", Driver: "weft", IPAM: { Config: [] } });
  engine.networks.set("2", { Name: "bridge", Driver: "bridge", IPAM: { Config: [] } });
  const container = (Id: string, network: string, Labels = {}) => ({
    Id,
    Names: [`/${Id}`],
    Labels,
    NetworkSettings: { Networks: { [network]: {} } },
  });
  engine.listed = [
    container("running", "app"),
    container("stopped", "app"),
    container("other", "bridge"),
    container("task", "app", { "weft.task": "1" }),
  ];
  const native = { Name: "native", Labels: {}, Networks: ["app"] };
  assert.deepEqual(
    await networkLossWarnings(engines, [native, { ...native, Name: "running", Engine: "docker" }]),
    [
      "docker container running will be disconnected from app",
      "docker container stopped will be disconnected from app",
    ],
  );
  await disconnectUsers(engines[0]);
  assert.deepEqual(
    engine.requests.filter((one) => one.startsWith("POST")),
    Array(3).fill("POST /networks/app/disconnect"),
  );
});

test("purge continues removing service containers after one removal fails", async () => {
  const calls: string[] = [];
  const find = async (task: string) => {
    const step = (name: string) => async () => {
      calls.push(`${name} ${task}`);
      if (task === "stuck") throw new Error(`cannot ${name}`);
    };
    const container: Partial<ExecutorContainer> = { stop: step("stop"), remove: step("remove") };
    return container as ExecutorContainer; // a purge uses only these methods
  };
  await assert.rejects(removeTasks({ tasks: async () => ["stuck", "db"], find }), /cannot remove/);
  assert.deepEqual(calls, ["stop stuck", "remove stuck", "stop db", "remove db"]);
});
