// The checks that only report what the daemon knows anyway. They send no probes, and are cheap enough to run often.

import {
  type Capacity,
  defineFindings,
  type Engine,
  type Finding,
  findingOf,
  runChecks,
} from "../../api/index.ts";
import type { ClusterNode, NodeHealth } from "../../cluster/index.ts";
import type { ContainerRegistry } from "../../containers/index.ts";
import { asWeftError, type FailingJob, isWeftError, type Jobs, statusMessageOf } from "../../core/index.ts";
import { engineFindings } from "../../engines/index.ts";
import { type Controller, offenseMinutes } from "../../network/cnm/index.ts";
import type { AttemptMonitor } from "../../policy/index.ts";
import type { LocatedUser } from "../disk-users.ts";
import { lossFindings } from "../probes/losses.ts";
import type { NodeProber } from "../probes/node-prober.ts";
import { attemptFindings } from "./attempt-findings.ts";
import { clusterFindings } from "./cluster-findings.ts";
import { type ContainerDeps, containerFindings } from "./container-findings.ts";
import { diskFindings } from "./disk-findings.ts";
import { fastPathFindings } from "./fast-path-findings.ts";
import { listenerFindings } from "./listener-findings.ts";
import { shadowedNameFindings } from "./name-findings.ts";

const finding = defineFindings({
  "connection-limit/blocked": (a: { name: string }) => [
    "warning",
    `new connections from ${a.name} were blocked in the last ${offenseMinutes} minutes because the conntrack table was nearly full`,
    "check its traffic with `weft flows`; if it is legitimate, raise net.netfilter.nf_conntrack_max",
  ],
  "cluster-job/failing": (a: JobFailure) => ["problem", a.error, jobAdvice],
  "job/failing": (a: JobFailure) => ["problem", a.error, jobAdvice],
});

type JobFailure = { error: string; code: string };
const jobAdvice = "fix the reported error, and weft will retry automatically";

export interface KnownState extends ContainerDeps {
  readonly controller: Controller;
  readonly node: ClusterNode;
  readonly registry: ContainerRegistry;
  readonly prober: Pick<NodeProber, "losses">;
  readonly attempts: Pick<AttemptMonitor, "failing">;
  readonly jobs: Pick<Jobs, "failing">;
  readonly capacity: () => Promise<Capacity>;
  readonly diskUsers: () => Promise<readonly LocatedUser[]>;
  readonly engines: () => Promise<readonly Engine[]>;
}

/** Reports on this node and its view of the cluster. `health` is undefined outside a cluster. Never rejects. */
export function knownFindings(
  state: KnownState,
  health: () => Promise<NodeHealth | undefined>,
): Promise<readonly Finding[]> {
  const { controller, node, registry, prober, attempts, jobs } = state;
  return runChecks({
    disk: async () => diskFindings((await state.capacity()).Disks, state.diskUsers),
    cluster: () => health().then((known) => (known === undefined ? [] : clusterFindings(known))),
    probes: () => lossFindings(node.records, prober.losses()),
    listeners: () => listenerFindings(controller, registry),
    connections: async () => attemptFindings(state, await attempts.failing()),
    engines: async () => (await state.engines()).flatMap(engineFindings),
    containers: () => containerFindings(registry.all(), state),
    // Every job that calls a manager fails during an upgrade, which the cluster's findings report once.
    jobs: () =>
      [...jobs.failing(), ...registry.failingRestarts()]
        .filter(({ error }) => !isWeftError(error, "INCOMPATIBLE_PEER"))
        .map(jobFinding),
    names: () => shadowedNameFindings(controller),
    "fast path": () => fastPathFindings(controller.fastPath()),
    "connection limit": () =>
      controller.connectionLimit.offenders().map((name) => finding("connection-limit/blocked", "", { name })),
    policies: () =>
      controller.policies
        .gaps()
        .map(({ network, reason, args, level, text, advice }) =>
          findingOf(`policies/${reason}`, network, args, [level, text, advice]),
        ),
  });
}

function jobFinding({ component, name, error }: FailingJob): Finding {
  const args = { error: statusMessageOf(error), code: asWeftError(error).code };
  return component === "cluster"
    ? finding("cluster-job/failing", name, args)
    : finding("job/failing", `${component}: ${name}`, args);
}
