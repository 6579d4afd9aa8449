import type { Id } from "../../core/index.ts";
import type { NameRules } from "../../dns/index.ts";
import type { Policy } from "../../policy/index.ts";
import { type CnmContext, networkOf, sandboxOf } from "../context.ts";
import type { PolicyRecord } from "../records/records.ts";
import { type ConnectionList, listConnections, listRefusals, type Refusals } from "./connections.ts";
import { driverObstacleOf, type Gap, listGaps } from "./gaps.ts";
import { Judge } from "./judge.ts";
import type { Member } from "./member.ts";
import { localMembers, type PoliciesOf, recordedPolicies } from "./members.ts";
import { nameRulesOf } from "./name-rules.ts";
import { policyLock, proposedPolicies, setPolicies } from "./set-policies.ts";
import { beginWatch, endWatch } from "./watch.ts";

/** All policies of this host's own networks (`local`), or all of the cluster's networks (`global`). */
export interface ScopedPolicies {
  readonly scope: PolicyRecord["scope"];
  readonly policies: readonly Policy[];
}

/** The network policies of one host, and the connections that they judge. */
export class Policies {
  readonly #context: CnmContext;

  constructor(context: CnmContext) {
    this.#context = context;
  }

  /** Returns the policies of one scope. */
  list(scope: ScopedPolicies["scope"]): readonly Policy[] {
    return [...this.#context.tables.policies.all()].flatMap((record) =>
      record.scope === scope ? record.policies : [],
    );
  }

  /**
   * Replaces the policies of one scope. When this resolves they hold, also for open connections. A policy whose network does not exist
   * waits for it. Throws QUOTA_EXCEEDED, and the errors of the store and the kernel; then the former policies hold.
   */
  set({ scope, policies }: ScopedPolicies): Promise<void> {
    return this.#context.operations.run(() => setPolicies(this.#context, scope, policies));
  }

  /** Returns this host's containers on a network. */
  members(network: Id): readonly Member[] {
    return localMembers(this.#context, network);
  }

  /** Returns why this host cannot enforce policies on the networks of a driver, and what to do. Undefined if it can. */
  obstacle(driver: string): Pick<Gap, "text" | "advice"> | undefined {
    return driverObstacleOf(this.#context, driver);
  }

  /** Returns where the policies do not hold as they are written. This and {@link judge} can look at `proposed` ones. */
  gaps(proposed?: ScopedPolicies): readonly Gap[] {
    return listGaps(this.#context, this.#policiesOf(proposed));
  }

  /** Returns a judge of connections that knows the containers as they are now. */
  judge(proposed?: ScopedPolicies): Judge {
    return new Judge(this.#context, this.#policiesOf(proposed));
  }

  /** Returns which names of the outside a sandbox may look up. Throws SANDBOX_NOT_FOUND. */
  nameRules(sandbox: Id): NameRules {
    return nameRulesOf(this.#context, sandboxOf(this.#context, sandbox), this.#policiesOf());
  }

  /** Returns up to `max` connections, by default 20,000; see {@link watch}. Throws KernelError. */
  connections(max?: number): Promise<ConnectionList> {
    return this.#context.operations.run(() => listConnections(this.#context, max));
  }

  /** Returns what the policies have refused in the last minutes. Throws KernelError. */
  refusals(): Refusals {
    return listRefusals(this.#context);
  }

  /**
   * Lets the kernel note all connections of a network with their bytes, and the resolver the names of their servers. Returns what ends
   * that. Throws NETWORK_NOT_FOUND and the kernel's errors.
   */
  async watch(id: Id): Promise<() => Promise<void>> {
    const context = this.#context;
    const network = networkOf(context, id);
    const inTurn = (work: typeof endWatch) =>
      context.operations.run(() => context.locks.run(policyLock, () => work(context, network)));
    await inTurn(() =>
      beginWatch(context, network).catch(async (error: unknown) => {
        await endWatch(context, network);
        throw error;
      }),
    );
    return () => inTurn(endWatch);
  }

  #policiesOf(proposed?: ScopedPolicies): PoliciesOf {
    return proposed
      ? proposedPolicies(this.#context, proposed.scope, proposed.policies)
      : recordedPolicies(this.#context);
  }
}
