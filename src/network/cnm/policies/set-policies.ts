import { createHash } from "node:crypto";
import { deepEqual, type Id, runAll, WeftError } from "../../../core/index.ts";
import { maxNetworks, type Policy } from "../../policy-rules/index.ts";
import type { CnmContext } from "../context/context.ts";
import { type PoliciesOf, policyRecordOf, recordedPolicies } from "../plans/policies/members.ts";
import type { NetworkRecord, PolicyRecord } from "../records/records.ts";
import { reopenAddresses } from "./lookups.ts";
import { startWatch, stopWatch } from "./watch.ts";

type Scope = PolicyRecord["scope"];

/** Serializes changes to policies and flow watchers. */
export const policyLock = "policies";

/** Replaces all network policies in a scope. See Policies.set(). */
export function setPolicies(context: CnmContext, scope: Scope, policies: readonly Policy[]): Promise<void> {
  const { locks, policyState } = context;
  const set = locks.run(policyLock, () => replacePolicies(context, scope, policies));
  const changing = set
    .catch(() => {}) // the caller gets the error
    .finally(() => {
      if (policyState.changing === changing) policyState.changing = undefined;
    });
  policyState.changing = changing;
  return set;
}

async function replacePolicies(
  context: CnmContext,
  scope: Scope,
  policies: readonly Policy[],
): Promise<void> {
  const previous = [...context.tables.policies.all()].filter((record) => record.scope === scope);
  const records = recordsFor(context, scope, policies);
  if (previous.length === records.length && records.every((record) => previous.includes(record))) return;

  // Conntrack must be enabled before a network's first policy is added and stay on until its last is removed.
  // Otherwise all traffic would be dropped in between.
  const policiesOf = proposedPolicies(context, scope, policies);
  const toggled = [...context.tables.networks.all()].filter(
    (network) => (policyRecordOf(context, network) === undefined) === policiesOf(network).length > 0,
  );
  const watched: NetworkRecord[] = [];
  try {
    for (const network of toggled) {
      watched.push(network);
      await startWatch(context, network, policiesOf);
    }
    const gone = previous.filter(({ id }) => !records.some((record) => record.id === id));
    const changes = { policies: records, removed: { policies: gone.map(({ id }) => id) } };
    await context.commit(changes, "atomic", ({ removed }) => removed); // until the old rules are gone too
    await reopenAddresses(context);
  } finally {
    await runAll(
      "update policies",
      watched.map((network) => () => stopWatch(context, network)),
    );
  }
}

/** Returns a policy lookup that behaves as if the policies in `scope` had been replaced. */
export function proposedPolicies(context: CnmContext, scope: Scope, policies: readonly Policy[]): PoliciesOf {
  const byName = byNetwork(policies);
  return (network) =>
    network.scope === scope ? (byName.get(network.name) ?? []) : recordedPolicies(context)(network);
}

function byNetwork(policies: readonly Policy[]): ReadonlyMap<string, readonly Policy[]> {
  const sorted = policies.toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const names = new Set(sorted.map(({ network }) => network));
  return new Map([...names].map((name) => [name, sorted.filter(({ network }) => network === name)]));
}

/** Groups policies into one record per network, reusing unchanged records. Throws QUOTA_EXCEEDED. */
function recordsFor({ tables }: CnmContext, scope: Scope, all: readonly Policy[]): readonly PolicyRecord[] {
  const taken = new Set([...tables.policies.all()].map(({ number }) => number));
  const freeNumber = () => {
    for (let number = 1; number <= maxNetworks; number++)
      if (taken.size < taken.add(number).size) return number;
    throw new WeftError(
      "QUOTA_EXCEEDED",
      `at most ${maxNetworks} networks can have policies. Remove the policies from another network first`,
    );
  };
  return [...byNetwork(all)].map(([network, policies]) => {
    const id = createHash("sha256").update(`${scope} ${network}`).digest("hex") as Id; // 64 hexadecimal digits
    const previous = tables.policies.get(id);
    return previous && deepEqual(previous.policies, policies)
      ? previous
      : { id, scope, network, number: previous?.number ?? freeNumber(), policies };
  });
}
