import { z } from "zod";
import {
  type Filters,
  type FlowQuery,
  type FlowReport,
  filterBy,
  identityKeys,
  type NewEvent,
  type PolicyApply,
  type PolicyInfo,
  type PolicyMatrix,
  type PolicyOperations,
  type PolicyReport,
} from "../api/index.ts";
import { nodeMethod } from "../cluster/index.ts";
import { KeyedLock, WeftError } from "../core/index.ts";
import { optionBlockerOf } from "../network/cnm/index.ts";
import {
  enforced,
  matrixOf,
  type Policy,
  type PolicyIssue,
  portsText,
} from "../network/policy-rules/index.ts";
import { checkChange, checkPolicySupport, networksOf, throwOnIssues } from "./check-change.ts";
import {
  applyChange,
  clusterPolicies,
  type PolicyChange,
  type PolicyFollower,
  policyRevision,
  policyTable,
  writePolicies,
} from "./cluster-policies.ts";
import { type PolicyDeps, queryFlows, serveFlows } from "./flows/flows.ts";
import { type PolicySurvey, type SurveyRequest, serveSurveys, survey } from "./survey.ts";

export interface HostPoliciesInit extends PolicyDeps {
  readonly follower: Pick<PolicyFollower, "untilEnforced">;
  readonly emit: (event: NewEvent) => void;
}

/** RPC that returns once the node enforces the given policy revision. */
const enforceRpc = nodeMethod({ name: "policy-enforce", body: z.number(), item: z.null() });
/** How long to wait for a node to enforce a new revision. */
const enforceTimeoutMs = 30_000;

/** Maximum number of rows in a reachability matrix, whose size grows quadratically. */
const maxGroups = 300;

/** Implements the policy API for local and cluster networks, and serves policy RPCs from managers. */
export class HostPolicies implements PolicyOperations {
  readonly #init: HostPoliciesInit;
  readonly #lock = new KeyedLock();

  constructor(init: HostPoliciesInit) {
    this.#init = init;
    serveFlows(init);
    serveSurveys(init);
    init.node.nodeRpc.handle(enforceRpc, (revision, signal) =>
      init.follower.untilEnforced(revision, signal).then(() => []),
    );
  }

  applyPolicies({ Policies: put, DryRun }: PolicyApply): Promise<PolicyReport> {
    return this.#lock.run("change", async () => {
      const networks = this.#init.controller.networks().map((network) => network.info());
      const scopes = new Map(networks.map(({ name, scope }) => [name, scope]));
      throwOnIssues(checkNames(put, this.policies({}), scopes));
      checkPolicySupport(put, networks);
      const [local, global] = [
        put.filter(({ network }) => scopes.get(network) === "local"),
        put.filter(({ network }) => scopes.get(network) !== "local"),
      ];
      const replaced = this.#local.filter((old) => global.some(({ name }) => name === old.name));
      return this.#change(
        { put: local, remove: replaced.map(({ name }) => name) },
        { put: global, remove: [] },
        DryRun,
      );
    });
  }

  removePolicies(names: readonly string[]): Promise<PolicyReport> {
    return this.#lock.run("change", async () => {
      const found = [...new Set(names)].map((name) => this.policy(name));
      const of = (scope: PolicyInfo["Scope"]) => ({
        put: [],
        remove: found.filter(({ Scope }) => Scope === scope).map(({ Name }) => Name),
      });
      return this.#change(of("local"), of("swarm"), false);
    });
  }

  /** Validates both the local and the cluster change before applying either. */
  async #change(local: PolicyChange, global: PolicyChange, isDryRun: boolean): Promise<PolicyReport> {
    const { controller, node } = this.#init;
    const manager = isEmpty(global) ? undefined : node.manager;
    await manager?.catchUp();
    const clusterWide = manager === undefined ? [] : clusterPolicies(manager.store);
    const localSurvey = await this.survey({
      scope: "local",
      networks: networksOf(this.#local, local),
      change: local,
      findsCuts: isDryRun,
    });
    const globalSurvey = await this.survey({
      scope: "global",
      networks: networksOf(clusterWide, global),
      change: global,
      findsCuts: isDryRun,
    });
    const checked = [
      checkChange(this.#local, local, localSurvey),
      checkChange(clusterWide, global, globalSurvey),
    ];
    const report = {
      Changes: checked.flatMap(({ Changes }) => Changes),
      FieldWarnings: checked.flatMap(({ FieldWarnings }) => FieldWarnings),
      Warnings: checked.flatMap(({ Warnings }) => Warnings),
      DroppedFlows: [...localSurvey.cut, ...globalSurvey.cut],
    };
    if (isDryRun)
      return { ...report, UnreachableNodes: [...localSurvey.unreachable, ...globalSurvey.unreachable] };

    await manager?.store.transact((transaction) => {
      checkChange(clusterPolicies(transaction), global, globalSurvey); // another manager may have changed the policies
      writePolicies(transaction, global);
    });
    if (!isEmpty(local))
      await controller.policies.set({ scope: "local", policies: applyChange(this.#local, local) });
    this.emitChanges(report.Changes);
    return { ...report, UnreachableNodes: manager === undefined ? [] : await this.untilEnforced() };
  }

  /** Removes cluster policies. With `isDryRun`, only validates the removal. Throws POLICY_REJECTED. */
  removeFromCluster(remove: readonly string[], isDryRun: boolean): Promise<PolicyReport> {
    return this.#lock.run("change", () =>
      this.#change({ put: [], remove: [] }, { put: [], remove }, isDryRun),
    );
  }

  emitChanges(changes: PolicyReport["Changes"]): void {
    for (const { Name, Action } of changes)
      if (Action !== "unchanged")
        this.#init.emit({ Type: "policy", Action: Action.replace(/d$/, ""), Actor: { Id: Name, Name } });
  }

  /** Asks the nodes how a policy change would affect their containers. Never rejects. */
  async survey(request: SurveyRequest): Promise<PolicySurvey> {
    return request.networks.length === 0
      ? { containers: [], obstacles: [], warnings: [], cut: [], unreachable: [] }
      : survey(this.#init, request);
  }

  /**
   * Waits until all reachable nodes enforce the current cluster policies. Returns the nodes that did not
   * confirm. Throws NOT_A_MANAGER.
   */
  async untilEnforced(): Promise<PolicyReport["UnreachableNodes"]> {
    const { nodeRpc, manager } = this.#init.node;
    const responses = await nodeRpc.collect(enforceRpc, policyRevision(manager.store), {
      nodes: "all",
      idleMs: enforceTimeoutMs,
    });
    return responses.flatMap(({ hostname: Node, failure: Reason }) =>
      Reason === undefined ? [] : { Node, Reason },
    );
  }

  policies(filters: Filters): readonly PolicyInfo[] {
    const { controller, node } = this.#init;
    const passes = filterBy<PolicyInfo & { readonly id: string; readonly name: string }>(filters, {
      name: identityKeys.name,
      network: ({ Spec }, value) => Spec.network === value,
      stack: ({ Stack }, value) => Stack === value,
    });
    const networks = new Set(
      controller.networks().map((network) => `${network.info().scope} ${network.name}`),
    );
    const clusterWide = node.isManager
      ? policyTable.list(node.manager.store)
      : [...node.records.all(policyTable).values()];
    const viewOf = (scope: SurveyRequest["scope"], Spec: Policy, Stack?: string): PolicyInfo => ({
      Name: Spec.name,
      Scope: scope === "local" ? "local" : "swarm",
      ...(Stack !== undefined && { Stack }),
      HasNetwork: networks.has(`${scope} ${Spec.network}`),
      Spec,
    });
    const all = [
      ...this.#local.map((policy) => viewOf("local", policy)),
      ...clusterWide.map(({ policy, stack }) => viewOf("global", policy, stack)),
    ];
    return all
      .filter((one) => passes({ ...one, id: "", name: one.Name }))
      .sort((a, b) => a.Name.localeCompare(b.Name, "en"));
  }

  policy(name: string): PolicyInfo {
    const found = this.policies({}).find(({ Name }) => Name === name);
    if (found === undefined)
      throw new WeftError(
        "POLICY_NOT_FOUND",
        `policy ${name} not found. Run weft policy ls to list policies`,
      );
    return found;
  }

  async matrix(reference: string): Promise<PolicyMatrix> {
    const { controller, node } = this.#init;
    const record = controller.network(reference).info();
    const { name, scope } = record;
    const all = (scope === "local" ? this.#local : clusterPolicies(node.manager.store)).filter(
      ({ network }) => network === name,
    );
    const { containers, warnings, obstacles, unreachable } = await this.survey({
      scope,
      networks: [name],
      change: { put: [], remove: [] },
      findsCuts: false,
    });
    const { groups, ports } = matrixOf(enforced(all), containers, maxGroups);
    return {
      Groups: groups.map(({ kind, members }) => ({ Kind: kind, Members: [...members] })),
      Ports: ports.map((row) =>
        row.map((cell) => (cell === undefined ? null : cell === "all" ? [cell] : cell.map(portsText))),
      ),
      Warnings: [
        ...all
          .filter(({ mode }) => mode === "audit")
          .map((policy) => `policy ${policy.name} is in audit mode and is not included in the matrix`),
        ...(record.internal
          ? [`network ${name} is internal, so external traffic is blocked regardless of policy`]
          : []),
        ...[optionBlockerOf(record)].flatMap((blocker) => blocker?.text ?? []),
        ...(all.length === 0 ? [] : [...obstacles.map(({ text }) => text), ...warnings]),
        ...unreachable.map(({ Node, Reason }) => `containers on ${Node} are not shown: ${Reason}`),
        ...(groups.length === maxGroups ? [`the matrix shows only the first ${maxGroups} groups`] : []),
      ],
    };
  }

  flows(query: FlowQuery): AsyncIterable<FlowReport> {
    return queryFlows(this.#init, query);
  }

  get #local(): readonly Policy[] {
    return this.#init.controller.policies.list("local");
  }
}

/** Reports policies with an unknown network or a name conflict. `scopes` is keyed by network name. */
function checkNames(
  put: readonly Policy[],
  existing: readonly PolicyInfo[],
  scopes: ReadonlyMap<string, string>,
): readonly PolicyIssue[] {
  return put.flatMap(({ name: policy, network }, at) => {
    if (!scopes.has(network))
      return {
        policy,
        path: "network",
        text: `network ${network} not found. Run weft network ls to list networks`,
      };
    if (put.findIndex(({ name }) => name === policy) < at)
      return { policy, path: "name", text: "duplicate policy name" };
    const scope = scopes.get(network) === "local" ? "local" : "swarm";
    const sameName = existing.filter(({ Name }) => Name === policy);
    // If a bridge network was recreated as an overlay, its policy is allowed to move to the cluster.
    const isFree =
      sameName.length === 0 ||
      sameName.some(({ Scope, HasNetwork }) => Scope === scope || (Scope === "local" && !HasNetwork));
    const owner = scope === "local" ? "the cluster" : "this host";
    return isFree
      ? []
      : {
          policy,
          path: "name",
          text: `${owner} already has a policy with this name. Choose a different name, or remove the existing policy`,
        };
  });
}

function isEmpty({ put, remove }: PolicyChange): boolean {
  return put.length + remove.length === 0;
}
