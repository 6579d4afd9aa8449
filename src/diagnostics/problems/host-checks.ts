// This node's share of the list of problems. Most checks only read what the daemon knows, so they run on demand.
// Those that read the kernel or send probes run in the background and for `weft doctor`, and the list reuses their results.

import { type Finding, runChecks, type WebhookOperations } from "../../api/index.ts";
import type { Clock } from "../../core/index.ts";
import type { HostFacts } from "../../linux/facts/index.ts";
import { serviceFindings } from "../../services/index.ts";
import type { LocatedUser } from "../disk-users.ts";
import { type DaemonState, diagnose, driftFindings } from "../doctor/doctor.ts";
import { type KnownState, knownFindings } from "../doctor/known-findings.ts";
import { webhookFindings } from "../doctor/webhook-findings.ts";
import type { NodeProber } from "../probes/node-prober.ts";

/** How long the list reuses the host's checks if they found no problem. */
const maxAgeMs = 600_000;

export interface HostChecksInit extends DaemonState, Omit<KnownState, "diskUsers"> {
  readonly facts: HostFacts;
  readonly webhooks: Pick<WebhookOperations, "list">;
  readonly clock: Clock;
  readonly prober: Pick<NodeProber, "losses" | "probeNow">;
  readonly diskUsers: (options: { readonly mayReuse: boolean }) => Promise<readonly LocatedUser[]>;
}

export class HostChecks {
  readonly #init: HostChecksInit;
  /** `at` is in monotonic ms. */
  #host: { readonly at: number; readonly findings: readonly Finding[] } | undefined;
  /** `failures` is self-repair's count at the time. */
  #drift: { readonly failures: number; readonly findings: readonly Finding[] } = {
    failures: 0,
    findings: [],
  };

  constructor(init: HostChecksInit) {
    this.#init = init;
  }

  /** Runs every check afresh. Takes seconds, and never rejects. */
  async doctor(): Promise<readonly Finding[]> {
    const { node, prober } = this.#init;
    const health = node.health();
    // The cluster's check can lower the MTU, which counts as drift until it is applied.
    await Promise.allSettled([health, prober.probeNow()]); // knownFindings() reports a failure
    return [
      ...(await this.#examineHost()),
      ...(await this.#findDrift()),
      ...(await this.managed()),
      ...(await knownFindings(
        { ...this.#init, diskUsers: () => this.#init.diskUsers({ mayReuse: false }) },
        () => health,
      )),
    ];
  }

  /** Returns what this node knows about itself. Never rejects. */
  async known(): Promise<readonly Finding[]> {
    const state = { ...this.#init, diskUsers: () => this.#init.diskUsers({ mayReuse: true }) };
    return [
      ...(this.#host?.findings ?? []),
      ...this.#drift.findings,
      ...(await knownFindings(state, () => state.node.health({ recheck: false }))),
    ];
  }

  /** On a manager, returns what its records say about services, deploys and webhooks. Never rejects. */
  async managed(): Promise<readonly Finding[]> {
    const { node, webhooks } = this.#init;
    if (!node.isManager) return [];
    return runChecks({
      services: () => serviceFindings(node.manager),
      webhooks: () => webhookFindings(webhooks.list()),
    });
  }

  /** Repeats the checks that are outdated or found a problem. Drift is sought only if self-repair has failed. */
  async refresh(): Promise<void> {
    const { clock, controller } = this.#init;
    const host = this.#host;
    if (host === undefined || clock.monotonic() - host.at >= maxAgeMs || hasProblem(host))
      await this.#examineHost();
    if (controller.repairs.failures !== this.#drift.failures || hasProblem(this.#drift))
      await this.#findDrift();
  }

  async #examineHost(): Promise<readonly Finding[]> {
    const findings = await diagnose(this.#init.facts, this.#init);
    this.#host = { at: this.#init.clock.monotonic(), findings };
    return findings;
  }

  async #findDrift(): Promise<readonly Finding[]> {
    const { controller } = this.#init;
    const { failures } = controller.repairs;
    const findings = await runChecks({ drift: async () => driftFindings(await controller.drift()) });
    this.#drift = { failures, findings };
    return findings;
  }
}

function hasProblem({ findings }: { readonly findings: readonly Finding[] }): boolean {
  return findings.some(({ Level }) => Level === "problem");
}
