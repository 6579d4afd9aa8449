import { z } from "zod";
import { Finding, type NodeList, Problem } from "../../api/index.ts";
import { type ClusterNode, nodeListOf, nodeMethod } from "../../cluster/index.ts";
import { type Clock, type Jobs, timeText } from "../../core/index.ts";
import type { HostChecks } from "./host-checks.ts";
import { isListed, problemList, StartTimes } from "./problem-list.ts";

const findingsRpc = nodeMethod({ name: "findings", body: z.null(), item: Finding });
/** Gives the leader's jobs their own node's list. */
export const problemsRpc = nodeMethod({ name: "problems", body: z.null(), item: Problem });

/** How long the list waits for a node. A full disk's users take up to half of that to measure. */
export const nodeTimeoutMs = 10_000;
/** How often a node looks for problems although nobody asks, to learn when they begin. */
const intervalMs = 60_000;

interface HostProblemsInit {
  readonly node: Pick<ClusterNode, "nodeRpc" | "isManager">;
  readonly checks: Pick<HostChecks, "known" | "managed" | "refresh">;
  readonly clock: Clock;
}

/** Serves the list of problems. See problem-list.ts. */
export class HostProblems {
  readonly #init: HostProblemsInit;
  readonly #starts = { known: new StartTimes(), managed: new StartTimes(), list: new StartTimes() };

  constructor(init: HostProblemsInit) {
    this.#init = init;
    init.node.nodeRpc.handle(findingsRpc, () => this.#find("known"));
    init.node.nodeRpc.handle(problemsRpc, () => this.list());
  }

  /** Keeps the checks current until `jobs` stops. The first round waits, because a starting daemon has more urgent work. */
  start(jobs: Jobs): void {
    let isStarting = true;
    void jobs.add("host checks").repeat({ delayMs: intervalMs }, async () => {
      if (!isStarting) await this.#init.checks.refresh().then(() => this.#own());
      isStarting = false;
    });
  }

  /** On a manager, lists the problems of the whole cluster, and elsewhere those of this host. Never rejects. */
  async list(): Promise<readonly Problem[]> {
    const { node, clock } = this.#init;
    const nodes = node.isManager ? "others" : [];
    const [own, others] = await Promise.all([
      this.#own(),
      node.nodeRpc.collect(findingsRpc, null, { nodes, idleMs: nodeTimeoutMs }),
    ]);
    return this.#starts.list.stamp(problemList(own, others.map(nodeListOf)), timeText(clock.now()));
  }

  /** Returns the part of the list that needs no other node. Never rejects. */
  async local(): Promise<readonly Finding[]> {
    return problemList(await this.#own(), []);
  }

  async #own(): Promise<NodeList<Finding>> {
    const { nodeRpc } = this.#init.node;
    const Items = [...(await this.#find("known")), ...(await this.#find("managed"))];
    return { Node: nodeRpc.hostnameOf(nodeRpc.own), Items };
  }

  async #find(kind: "known" | "managed"): Promise<readonly Finding[]> {
    const { checks, clock } = this.#init;
    return this.#starts[kind].stamp((await checks[kind]()).filter(isListed), timeText(clock.now()));
  }
}
