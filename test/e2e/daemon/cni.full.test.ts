import assert from "node:assert/strict";
import { test } from "node:test";
import { WeftProcess } from "../../cli/weft-program.ts";
import type { TestNetns } from "../../support/netns-fixture.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

/** Invokes the CNI plugin for eth0 of container `c1`, as a runtime would. Returns the parsed result. */
async function cni(
  { socketPath }: TestDaemon,
  command: string,
  netns: string,
  { cniVersion = "1.1.0", name = "app", ...config }: Readonly<Record<string, unknown>> = {},
) {
  const env = { CNI_COMMAND: command, CNI_CONTAINERID: "c1", CNI_IFNAME: "eth0", CNI_NETNS: netns };
  const plugin = new WeftProcess(socketPath, ["cni"], { env });
  const { status, stdout } = await plugin.end(
    JSON.stringify({ cniVersion, name, type: "weft-cni", ...config }),
  );
  const result = stdout === "" ? undefined : JSON.parse(stdout);
  assert.equal(status, result?.code === undefined ? 0 : 1);
  return result;
}

const addressOf = (netns: TestNetns) =>
  /inet (\S+)/.exec(netns.exec("ip", "-4", "-oneline", "address", "show", "eth0"))?.[1];

test("connects and disconnects a container with each CNI spec version", () =>
  withDaemon(async (daemon) => {
    const { outside } = daemon;
    assert.equal((await cni(daemon, "STATUS", "")).code, 50);
    await daemon.ok("network", "create", "app");
    assert.equal(await cni(daemon, "STATUS", ""), undefined);

    for (const cniVersion of ["0.3.1", "0.4.0", "1.0.0", "1.1.0"]) {
      const prevResult = await cni(daemon, "ADD", outside.path, { cniVersion });
      assert.equal(prevResult.cniVersion, cniVersion);
      assert.equal(prevResult.ips[0].address, addressOf(outside));
      assert.equal(await cni(daemon, "CHECK", outside.path, { cniVersion, prevResult }), undefined);
      assert.match((await cni(daemon, "ADD", outside.path, { cniVersion })).msg, /already exists/);
      assert.equal(prevResult.ips[0].address, addressOf(outside));
      for (const _ of ["connected", "gone"])
        assert.equal(await cni(daemon, "DEL", outside.path, { cniVersion, prevResult }), undefined);
      assert.doesNotMatch(outside.exec("ip", "link"), /eth0/);
    }
  }));

test("CNI CHECK fails when the container's IP address has been removed", () =>
  withDaemon(async (daemon) => {
    const { outside } = daemon;
    await daemon.ok("network", "create", "app");
    const prevResult = await cni(daemon, "ADD", outside.path);
    assert.equal(await cni(daemon, "GC", "", { "cni.dev/valid-attachments": [] }), undefined);
    assert.equal(await cni(daemon, "CHECK", outside.path, { prevResult }), undefined);
    outside.exec("ip", "address", "flush", "dev", "eth0");
    assert.match((await cni(daemon, "CHECK", outside.path, { prevResult })).msg, /address .* is missing/);
    await daemon.ok("drift", "--repair");
    assert.equal(await cni(daemon, "CHECK", outside.path, { prevResult }), undefined);
    await cni(daemon, "DEL", outside.path);
  }));
