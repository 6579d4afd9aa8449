import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { TestLab } from "../../test/cli/lab/test-lab.ts";
import { makeBusyboxRoot } from "../../test/containers/runtime/busybox-root.ts";
import { TestNode } from "../../test/e2e/cluster/test-cluster.ts";
import { ask } from "../../test/e2e/services/flow-client.ts";
import { until } from "../../test/e2e/until.ts";
import { namedNetns } from "../../test/support/named-netns.ts";
import { figureOf, type ServiceFigure } from "./figure.ts";

const [intervalMs, timeoutMs] = [25, 900];
/** The service counts as recovered once no request has failed for this long. */
const quietMs = 3000;
const limitMs = 60_000;

/** Recovery times, in seconds since the partition. */
interface Recovery {
  readonly lastFailure: number;
  readonly replaced: number;
}

/**
 * Measures how fast a three-replica service recovers when one node is partitioned, as seen by a client
 * polling the published port. Each run uses a fresh lab.
 */
export async function nodeDeathFigures(rounds: number): Promise<readonly ServiceFigure[]> {
  const runs: Recovery[] = [];
  while (runs.length < Math.ceil(rounds / 2)) {
    const lab = new TestLab();
    try {
      await lab.ok("up");
      runs.push(await partitionNode(lab));
    } finally {
      await lab.remove();
    }
  }
  return [
    figureOf(
      "node failure: time until requests stop failing",
      "s",
      runs.map(({ lastFailure }) => lastFailure),
    ),
    figureOf(
      "node failure: time until a replacement task responds",
      "s",
      runs.map(({ replaced }) => replaced),
    ),
  ];
}

async function partitionNode(lab: TestLab): Promise<Recovery> {
  const [one, two] = lab.nodes.map((node) => new TestNode(lab, node));
  if (one === undefined || two === undefined) throw new Error("the lab has too few nodes");
  for (const { name } of lab.nodes) makeBusyboxRoot(join(lab.dir, "nodes", name));
  const command = [..."--rootfs /var/lib/rootfs nc -ll -p 80 -e sh -c".split(" "), "read x; hostname"];
  await one.ok("service", "create", "--name", "web", "--replicas", "3", "-p", "8080:80", ...command);
  const outside = namedNetns("outside", join(lab.dir, "run/netns/switch"));
  const request = ({ ipv4 }: TestNode) =>
    ask(outside, { address: ipv4, port: 8080, timeoutMs }).catch(() => undefined);
  const tasks = new Set<string>();
  for (const node of [one, two]) {
    tasks.clear();
    await until(`all three tasks respond via ${node.name}`, async () => {
      const task = await request(node);
      return task !== undefined && tasks.add(task).size === 3;
    });
  }

  // The clock starts before the `lab cut` commands, so the results include their run time.
  const start = performance.now();
  const now = () => performance.now() - start;
  for (const { name } of [one, two]) await lab.ok("cut", name, "node3");
  const requests: Promise<void>[] = [];
  let lastFailure = 0;
  let replaced: number | undefined;
  while (replaced === undefined || now() < lastFailure + quietMs) {
    const sent = now();
    if (sent > limitMs) throw new Error(`the service did not recover within ${limitMs} ms`);
    requests.push(
      request(requests.length % 2 === 0 ? one : two).then((task) => {
        if (task === undefined) lastFailure = Math.max(lastFailure, sent);
        else if (!tasks.has(task)) replaced ??= now();
      }),
    );
    await delay(intervalMs);
  }
  await Promise.all(requests);
  return { lastFailure: lastFailure / 1000, replaced: replaced / 1000 };
}
