import { setTimeout as delay } from "node:timers/promises";
import type { Controller, Network, Sandbox } from "../../src/index.ts";
import { type QueryLatencies, queryWhile } from "./asker.ts";
import { quantile } from "./quantile.ts";
import type { WeftDnsTarget } from "./weft.ts";

/** Sequential query latency. Percentiles are medians across rounds; `maxMs` is the overall maximum. */
export interface LatencyFigures {
  readonly answers: number;
  readonly lost: number;
  readonly medianMs: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

/** DNS latency when idle and during network deletion. */
export interface DeletionFigures {
  readonly networks: number;
  readonly quiet: LatencyFigures;
  readonly deleting: LatencyFigures;
}

const networks = 100;

/** Measures DNS latency while 100 networks and their sandboxes are deleted concurrently. */
export async function deletions(
  peer: WeftDnsTarget,
  rounds: number,
  seconds: number,
): Promise<DeletionFigures> {
  const quiet: QueryLatencies[] = [];
  const deleting: QueryLatencies[] = [];
  for (let round = 0; round < rounds; round++) {
    const created = await createNetworks(peer.controller);
    quiet.push(await queryWhile(peer, () => delay(seconds * 1000)));
    deleting.push(await queryWhile(peer, () => deleteAll(peer.controller, created)));
  }
  return { networks, quiet: summary(quiet), deleting: summary(deleting) };
}

function summary(rounds: readonly QueryLatencies[]): LatencyFigures {
  const ofRounds = (share: number) => rounds.map(({ latenciesMs }) => quantile(latenciesMs, share));
  return {
    answers: rounds.reduce((sum, { latenciesMs }) => sum + latenciesMs.length, 0),
    lost: rounds.reduce((sum, { lost }) => sum + lost, 0),
    medianMs: quantile(ofRounds(0.5), 0.5),
    p99Ms: quantile(ofRounds(0.99), 0.5),
    maxMs: quantile(ofRounds(1), 1),
  };
}

interface Created {
  readonly network: Network;
  readonly sandbox: Sandbox;
}

async function createNetworks(controller: Controller): Promise<readonly Created[]> {
  const created: Created[] = [];
  for (let i = 0; i < networks; i++) {
    const network = await controller.createNetwork("bridge", `gone${i}`);
    created.push({
      network,
      sandbox: await controller.createSandbox(`gone${i}`, { endpoints: [{ network }] }),
    });
  }
  await controller.idle();
  return created;
}

async function deleteAll(controller: Controller, created: readonly Created[]): Promise<void> {
  await Promise.all(
    created.map(async ({ network, sandbox }) => {
      await sandbox.delete();
      await network.delete();
    }),
  );
  await controller.idle();
}
