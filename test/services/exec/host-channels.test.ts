import assert from "node:assert/strict";
import { once } from "node:events";
import { pid } from "node:process";
import { test } from "node:test";
import { Channel } from "../../../src/api/client/channel.ts";
import type { UpgradeHandler } from "../../../src/api/index.ts";
import { systemClock } from "../../../src/core/index.ts";
import { HostChannels, type HostChannelsInit } from "../../../src/services/exec/host-channels.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";
import { streamPair } from "../../support/stream-pair.ts";
import { FakeProcess } from "./fake-target.ts";

const shell = { Program: { Args: ["sh"] }, Size: { columns: 80, rows: 24 } };

/** Returns the client's `Channel` and the daemon side of the underlying connection. */
function connectTo({ peer, take }: UpgradeHandler) {
  const [clientSide, daemonSide] = streamPair();
  take(daemonSide);
  return { channel: new Channel(clientSide, peer), daemonSide };
}

test("opens exec streams to local and remote tasks and closes them on daemon shutdown", async (t) => {
  const fixture = await ServiceFixture.create(2);
  await fixture.serve("web", { Replicas: 2 });
  const [[localTask = ""] = [], [remoteTask = ""] = []] = fixture.tasks();
  /** Every exec exits immediately, with the host number as its exit code. */
  const channelsOf = (host: number) => {
    const container = { pid, execAttached: async () => new FakeProcess().exit(host) };
    const executors = { runtime: { find: async () => container }, engine: {} };
    const init: object = {
      node: fixture.host(host).node,
      executors,
      agent: { sessions: new Map() },
      clock: systemClock,
    };
    const channels = new HostChannels(init as HostChannelsInit); // task streams need no other deps
    t.after(() => channels.close());
    return channels;
  };
  const [manager, worker] = [channelsOf(1), channelsOf(2)];
  const open = (task: string) =>
    fixture.cluster.during(manager.taskStream(task, new AbortController().signal));

  const [local, remote] = [connectTo(await open(localTask)), connectTo(await open(remoteTask))];
  assert.match(remote.channel.peer, /^task web\.\d\.\w+ on host2$/);
  assert.equal(await local.channel.exec(shell).exitStatus(), 1);
  assert.equal(await fixture.cluster.during(remote.channel.exec(shell).exitStatus()), 2);

  const late = await open(localTask);
  worker.close();
  await fixture.cluster.during(once(remote.daemonSide, "close"));
  assert.equal(local.daemonSide.destroyed, false);
  manager.close();
  assert.deepEqual([local.daemonSide.destroyed, connectTo(late).daemonSide.destroyed], [true, true]);
});
