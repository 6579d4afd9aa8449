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
/** A connection should get through in time for TCP's second retransmission, at 2 s, to be answered. */
const promptMs = 2500;
const limitMs = 60_000;

const paths = ["VIP", "mesh"] as const;
type Path = (typeof paths)[number];

/** Recovery times are in seconds since the partition. */
interface Recovery {
  readonly lastFailure: number;
  readonly replaced: number;
  /** Of the connections opened before the failure was detected, the percentage that took under {@link promptMs}. */
  readonly prompt: Readonly<Record<Path, number>>;
}

/**
 * Measures how fast a three-replica service recovers when one node is partitioned, as seen by a client
 * polling the published port, and how many connections get through in the meantime. To the other nodes, the
 * partition looks like a power failure. Each run uses a fresh lab.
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
    ...paths.map((path) =>
      figureOf(
        `node failure: ${path} connections done in ${promptMs / 1000} s, before detection`,
        "%",
        runs.map(({ prompt }) => prompt[path]),
      ),
    ),
  ];
}

async function partitionNode(lab: TestLab): Promise<Recovery> {
  const [one, two] = lab.nodes.map((node) => new TestNode(lab, node));
  if (one === undefined || two === undefined) throw new Error("the lab has too few nodes");
  for (const { name } of lab.nodes) makeBusyboxRoot(join(lab.dir, "nodes", name));
  const command = [..."--rootfs /var/lib/rootfs nc -ll -p 80 -e sh -c".split(" "), "read x; hostname"];
  await one.ok("network", "create", "--driver", "overlay", "--attachable", "app");
  await one.ok(..."service create --name web --network app --replicas 3 -p 8080:80".split(" "), ...command);
  const client = await one.run("client", "--network", "app");
  const vip = (await one.ok("exec", "client", "nslookup", "-type=a", "web.")).match(/Address: (\S+)$/)?.[1];
  if (vip === undefined) throw new Error("the service's name did not resolve");
  const outside = namedNetns("outside", join(lab.dir, "run/netns/switch"));
  const request = ({ ipv4 }: TestNode) =>
    ask(outside, { address: ipv4, port: 8080, timeoutMs }).catch(() => undefined);
  const clients = {
    VIP: { from: namedNetns("client", client.netns), address: vip, port: 80 },
    mesh: { from: outside, address: one.ipv4, port: 8080 },
  };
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
  const attempts: Promise<Attempt>[] = [];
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
    for (const path of paths) {
      const { from, ...target } = clients[path];
      const reply = ask(from, { ...target, timeoutMs: promptMs });
      attempts.push(
        reply
          .then(
            () => true,
            () => false,
          )
          .then((isPrompt) => ({ path, sent, isPrompt })),
      );
    }
    await delay(intervalMs);
  }
  await Promise.all(requests);
  // The polling client gives up before it retransmits, so its last failure marks the detection.
  const early = (await Promise.all(attempts)).filter(({ sent }) => sent <= lastFailure);
  const prompt = { VIP: promptPercent(early, "VIP"), mesh: promptPercent(early, "mesh") };
  return { lastFailure: lastFailure / 1000, replaced: replaced / 1000, prompt };
}

interface Attempt {
  readonly path: Path;
  readonly sent: number;
  readonly isPrompt: boolean;
}

function promptPercent(attempts: readonly Attempt[], path: Path): number {
  const own = attempts.filter((one) => one.path === path);
  return (100 * own.filter(({ isPrompt }) => isPrompt).length) / own.length;
}
