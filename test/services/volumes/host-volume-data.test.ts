import assert from "node:assert/strict";
import { test } from "node:test";
import { HostVolumeData } from "../../../src/services/index.ts";
import { moveFixture } from "./move-fixture.ts";

test("picks the chosen node, the bound copy, the only copy, or else this host", async (t) => {
  const { api, during, write } = await moveFixture(t);
  const peerOf = async (name: string, node?: string) => (await during(api().importVolume(name, node))).peer;
  write(3, "data", "stale");
  write(3, "logs", "lines");
  assert.equal(await peerOf("data", "host3"), "volume data on host3");
  assert.equal(await peerOf("data"), "volume data on host2");
  assert.equal(await peerOf("logs"), "volume logs on host3");
  assert.equal(await peerOf("new"), "volume new on host1");
  write(2, "logs", "other lines");
  await assert.rejects(peerOf("logs"), /separate copies on host2, host3/);
});

test("a worker only exports its own volumes", async (t) => {
  const { fixture, during } = await moveFixture(t);
  const worker = new HostVolumeData(fixture.host(3).node);
  assert.equal((await during(worker.exportVolume("data", undefined))).peer, "volume data on host3");
  await assert.rejects(during(worker.exportVolume("data", "host2")), { code: "NOT_A_MANAGER" });
});
