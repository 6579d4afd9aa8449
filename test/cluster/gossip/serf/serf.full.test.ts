import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { type Peer, type PeerCluster, within, withPeers } from "./agents.ts";

/**
 * Limit until all members see a failure, in ms: a round of probes, the longest suspicion (24 s for six members with the
 * LAN profile), and the time for the news to spread.
 */
const suspicionTime = 6_000 + 24_000 + 5_000;
/** Limit for changes that need no suspicion, in ms. Changes that gossip missed arrive with a push/pull every 30 s. */
const shortly = 45_000;

/** Waits until each of `viewers` sees each of `subjects` with this status. */
async function seen(viewers: readonly Peer[], subjects: readonly Peer[], status: string, timeout = shortly) {
  const views = () => Promise.all(viewers.map(async (one) => ({ viewer: one.name, ...(await one.view()) })));
  const isDone = async () =>
    (await views()).every((view) => {
      const states: Readonly<Record<string, string>> = view;
      return subjects.every(({ name }) => status.split(" or ").includes(states[name] ?? ""));
    });
  const what = `${subjects.map(({ name }) => name).join(", ")} ${status}`;
  await within(timeout, what, isDone, async () => JSON.stringify(await views(), undefined, 1));
}

const without = (all: readonly Peer[], ...some: readonly Peer[]) => all.filter((one) => !some.includes(one));

async function startAll({ all, serf }: PeerCluster) {
  const [first] = serf;
  await first.start();
  for (const peer of without(all, first)) await peer.start(first.address);
  await seen(all, all, "alive");
}

test("Serf's and weft's agents form one cluster: members, leaves, a partition and crashes", async () => {
  const key = randomBytes(16).toString("base64");
  await withPeers(key, async (cluster) => {
    const { serf, weft, all } = cluster;
    await startAll(cluster);

    await weft[2].leave();
    await seen(without(weft, weft[2]), [weft[2]], "left");
    // Serf says "left" only after a message of its own layer, which weft does not send.
    await seen(serf, [weft[2]], "failed");
    await serf[2].leave();
    await seen(without(weft, weft[2]), [serf[2]], "left");
    // weft does not pass that message on either, so by chance it reaches no other Serf agent.
    await seen(without(serf, serf[2]), [serf[2]], "left or failed");
    await weft[2].start(serf[1].address);
    // An agent that joins while this news still spreads can miss it, until its first exchange of the whole state a minute later.
    await seen(without(all, serf[2]), [weft[2]], "alive");
    await serf[2].start(weft[0].address);
    await seen(all, all, "alive");

    const left = [serf[0], weft[0], weft[1]];
    const right = without(all, ...left);
    cluster.partition();
    await seen(left, right, "failed", suspicionTime);
    await seen(right, left, "failed", suspicionTime);
    cluster.heal();
    await seen(all, all, "alive", 60_000);

    await weft[1].kill();
    await seen(without(all, weft[1]), [weft[1]], "failed", suspicionTime);
    await serf[2].kill();
    await seen(without(all, weft[1], serf[2]), [serf[2]], "failed", suspicionTime);
    await weft[1].start(serf[0].address);
    await seen(without(all, serf[2]), [weft[1]], "alive");
    await serf[2].start(serf[0].address);
    await seen(all, all, "alive");
  });
});
