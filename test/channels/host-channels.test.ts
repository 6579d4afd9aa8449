import assert from "node:assert/strict";
import { once } from "node:events";
import { pid } from "node:process";
import { test } from "node:test";
import { Channel } from "../../src/api/client/channel.ts";
import type { Upgrade } from "../../src/api/index.ts";
import { HostChannels, type HostChannelsInit } from "../../src/channels/host-channels.ts";
import { mostDialBacks } from "../../src/cluster/questions/dial-backs.ts";
import { systemClock } from "../../src/core/index.ts";
import { ServiceScene } from "../cluster/node/service-scene.ts";
import { streamPair } from "../stream-pair.ts";
import { FakeProcess } from "./fake-target.ts";

const shell = { Program: { Args: ["sh"] }, Size: { columns: 80, rows: 24 } };

/** Returns the client's `Channel` and the daemon side of the underlying connection. */
function connectTo({ peer, take }: Upgrade) {
  const [line, ofDaemon] = streamPair();
  take(ofDaemon);
  return { channel: new Channel(line, peer), ofDaemon };
}

test("opens exec streams to local and remote tasks, and closes them when the task's daemon stops", async (t) => {
  const scene = await ServiceScene.create(2);
  await scene.serve("web", { Replicas: 2 });
  const [[own = ""] = [], [foreign = ""] = []] = scene.tasks();
  /** Every exec exits immediately, with the host number as its exit code. */
  const channelsOf = (host: number) => {
    const container = { pid, execAttached: async () => new FakeProcess().exit(host) };
    const executors = { runtime: { find: async () => container }, engine: {} };
    const init: object = { node: scene.host(host).node, executors, clock: systemClock };
    const channels = new HostChannels(init as HostChannelsInit); // task streams need no other deps
    t.after(() => channels.close());
    return channels;
  };
  const [manager, worker] = [channelsOf(1), channelsOf(2)];
  const open = (task: string) => scene.cluster.during(manager.taskStream(task, new AbortController().signal));

  const [near, far] = [connectTo(await open(own)), connectTo(await open(foreign))];
  assert.match(far.channel.peer, /^task web\.\d\.\w+ on host2$/);
  assert.equal(await near.channel.exec(shell).exitStatus(), 1);
  assert.equal(await far.channel.exec(shell).exitStatus(), 2);

  // A node is limited to 32 streams per manager, so a client disconnect must free its slot.
  const expect = () => scene.manager.dialBacks.expect(scene.idOf(2));
  const places = Array.from({ length: mostDialBacks - 2 }, expect);
  const left = connectTo(await open(foreign));
  await assert.rejects(open(foreign), { code: "QUOTA_EXCEEDED", message: /^task web\.\d\.\w+: / });
  await once(left.ofDaemon.destroy(), "close");
  await scene.pass(0.1);
  for (const place of [...places, expect()]) place.close();

  const late = await open(own);
  worker.close();
  await once(far.ofDaemon, "close");
  assert.equal(near.ofDaemon.destroyed, false);
  manager.close();
  assert.deepEqual([near.ofDaemon.destroyed, connectTo(late).ofDaemon.destroyed], [true, true]);
});
