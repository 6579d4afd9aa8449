import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Controller, type Network } from "../src/index.ts";
import { unmountPrivateDir } from "../src/linux/kernel/index.ts";
import { WireDriver } from "../test/network/cnm/wire-driver.ts";
import { type TestNetns, withNetns } from "../test/support/netns-fixture.ts";
import { type Timing, timed, timingOf } from "./measure.ts";

export const conflictProbePart = "conflict-probe";

export interface ConflictProbeFigures {
  readonly rows: readonly { readonly operation: string; readonly timing: Timing }[];
}

const runs = 30;
const concurrency = 50;
const concurrentRuns = 5;

/** Times connecting a sandbox to a network, with and without probing for IP address conflicts. */
export function conflictProbe(): Promise<ConflictProbeFigures> {
  return withNetns(["host", "machine"], async ({ host, machine }) => {
    const root = realpathSync(mkdtempSync(join(tmpdir(), "weft-bench-")));
    try {
      const controller = await Controller.open({
        root,
        hostNetns: host.path,
        extraDrivers: [new WireDriver()],
      });
      try {
        return { rows: await rowsOf(controller, host, machine) };
      } finally {
        await controller.purge();
      }
    } finally {
      unmountPrivateDir(join(root, "run"));
      rmSync(root, { recursive: true, force: true });
    }
  });
}

async function rowsOf(controller: Controller, host: TestNetns, machine: TestNetns) {
  const unprobed = await wireNetwork(controller, host, machine, 0, false);
  const probed = await wireNetwork(controller, host, machine, 1, true);
  const conflicting = await wireNetwork(controller, host, machine, 2, true);
  machine.exec("ip", "address", "add", "10.52.0.2/16", "dev", "m2");
  const row = async (operation: string, work: Promise<Timing>) => ({ operation, timing: await work });
  return [
    await row("create an endpoint and join, without the probe", joins(controller, unprobed)),
    await row("  with probe", joins(controller, probed)),
    await row("the same, with a conflict on the first free address", joins(controller, conflicting)),
    await row("reject an address used by another host", rejections(controller, conflicting)),
    await row(
      `${concurrency} concurrent sandboxes with an endpoint, without the probe`,
      concurrentJoins(controller, unprobed),
    ),
    await row("  with probe", concurrentJoins(controller, probed)),
  ];
}

/** Creates a network whose bridge has an uplink to the external host. */
async function wireNetwork(
  controller: Controller,
  host: TestNetns,
  machine: TestNetns,
  number: number,
  probe: boolean,
): Promise<Network> {
  const [bridge, port, far] = [`lan${number}`, `up${number}`, `m${number}`];
  const network = await controller.createNetwork("wire", bridge, {
    options: { "com.docker.network.bridge.name": bridge, "weft.conflict_probe": String(probe) },
    ipam: { subnets: [{ subnet: `10.${50 + number}.0.0/16` }] },
  });
  host.exec("ip", "link", "add", port, "type", "veth", "peer", "name", far, "netns", machine.path);
  host.exec("ip", "link", "set", port, "master", bridge, "up");
  machine.exec("ip", "link", "set", far, "up");
  return network;
}

async function joins(controller: Controller, network: Network): Promise<Timing> {
  const names = Array.from({ length: runs + 20 }, (_, i) => `${network.name}-${i}`);
  const sandboxes = await Promise.all(names.map((name) => controller.createSandbox(name)));
  const timing = await timed(runs, (run) => sandboxes[run]?.connect(network));
  for (const sandbox of sandboxes) await sandbox.delete();
  await controller.idle();
  return timing;
}

async function rejections(controller: Controller, network: Network): Promise<Timing> {
  const sandbox = await controller.createSandbox("refused");
  const timing = await timed(runs, async () => {
    const error: unknown = await sandbox.connect(network, { ipv4Address: "10.52.0.2" }).catch((e) => e);
    if (!(error instanceof Error) || !("code" in error) || error.code !== "ADDRESS_CONFLICT") throw error;
  });
  await sandbox.delete();
  return timing;
}

async function concurrentJoins(controller: Controller, network: Network): Promise<Timing> {
  const samples: Timing[] = [];
  for (let run = 0; run < concurrentRuns; run++) {
    const names = Array.from({ length: concurrency }, (_, i) => `${network.name}-${run}-${i}`);
    const endpoints = [{ network }];
    samples.push(
      await timed(
        1,
        () => Promise.all(names.map((name) => controller.createSandbox(name, { endpoints }))),
        0,
      ),
    );
    for (const sandbox of controller.sandboxes()) await sandbox.delete();
    await controller.idle();
  }
  return timingOf(samples.map(({ medianMs }) => medianMs));
}

export function conflictProbeTable({ rows }: ConflictProbeFigures): readonly string[] {
  const line = (name: string, median: string, p95: string) =>
    `${name.padEnd(66)}${median.padStart(9)}${p95.padStart(9)}`;
  return [
    line("address conflict probing, ms", "median", "p95"),
    ...rows.map(({ operation, timing }) =>
      line(operation, timing.medianMs.toFixed(1), timing.p95Ms.toFixed(1)),
    ),
    "",
  ];
}
