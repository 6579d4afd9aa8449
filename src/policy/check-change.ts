import type { PolicyReport } from "../api/index.ts";
import { deepEqual, WeftError } from "../core/index.ts";
import { type NetworkRecord, optionBlockerOf } from "../network/cnm/index.ts";
import {
  failedTests,
  type Policy,
  type PolicyIssue,
  unmatchedSelectors,
} from "../network/policy-rules/index.ts";
import { applyChange, type PolicyChange } from "./cluster-policies.ts";
import type { PolicySurvey } from "./survey.ts";

/** Returns the networks affected by a policy change. */
export function networksOf(previous: readonly Policy[], { put, remove }: PolicyChange): readonly string[] {
  const names = new Set([...put.map(({ name }) => name), ...remove]);
  return [
    ...new Set([...previous.filter(({ name }) => names.has(name)), ...put].map(({ network }) => network)),
  ];
}

/** Validates a policy change and returns its effects and any warnings. Throws POLICY_REJECTED. */
export function checkChange(
  previous: readonly Policy[],
  change: PolicyChange,
  survey: PolicySurvey,
): Pick<PolicyReport, "Changes" | "FieldWarnings" | "Warnings"> {
  const { put, remove } = change;
  const after = applyChange(previous, change);
  const containersOn = (network: string) => survey.containers.filter((one) => one.network === network);
  throwOnIssues([
    ...put.flatMap(({ name: policy, network }, at) => [
      ...(put.findIndex(({ name }) => name === policy) < at
        ? [{ policy, path: "name", text: "duplicate policy name" }]
        : []),
      ...survey.obstacles
        .filter((one) => one.network === network)
        .map(({ text }) => ({ policy, path: "network", text })),
    ]),
    ...networksOf(previous, change).flatMap((name) =>
      failedTests(
        after.filter(({ network }) => network === name),
        containersOn(name),
      ),
    ),
  ]);

  const before = new Map(previous.map((policy) => [policy.name, policy]));
  const moves = put.flatMap(({ name: policy, network }) => {
    const oldNetwork = before.get(policy)?.network ?? network;
    return oldNetwork === network
      ? []
      : { policy, path: "network", text: `this policy no longer applies to network ${oldNetwork}` };
  });
  const unmatched = put.flatMap((policy) =>
    survey.unreachable.length > 0 ? [] : unmatchedSelectors(policy, containersOn(policy.network)),
  );
  const actionOf = (policy: Policy) =>
    !before.has(policy.name)
      ? "created"
      : deepEqual(before.get(policy.name), policy)
        ? "unchanged"
        : "updated";
  return {
    Changes: [
      ...remove.map((Name) => ({ Name, Action: "removed" }) as const),
      ...put.map((policy) => ({ Name: policy.name, Action: actionOf(policy) }) as const),
    ],
    FieldWarnings: [...moves, ...unmatched].map(({ policy, path, text }) => ({
      Policy: policy,
      Path: path,
      Message: text,
    })),
    Warnings: [...survey.warnings],
  };
}

/** Throws POLICY_REJECTED if a policy targets a network whose driver options prevent enforcement. */
export function checkPolicySupport(
  put: readonly Policy[],
  networks: readonly Pick<NetworkRecord, "name" | "driver" | "options">[],
): void {
  throwOnIssues(
    put.flatMap(({ name: policy, network }) => {
      const found = networks.find(({ name }) => name === network);
      const blocker = found && optionBlockerOf(found);
      return blocker === undefined
        ? []
        : { policy, path: "network", text: `${blocker.text}: ${blocker.advice}` };
    }),
  );
}

/** Throws POLICY_REJECTED unless the list of problems is empty. */
export function throwOnIssues(issues: readonly PolicyIssue[]): void {
  const problems = issues.map(({ policy, path, text }) => `policy ${policy}: ${path}: ${text}`);
  const more = problems.length > 1 ? ` (and ${problems.length - 1} more)` : "";
  const parts = issues.map(({ policy, path }) => `policy ${policy}: ${path}`);
  if (problems.length > 0)
    throw new WeftError("POLICY_REJECTED", `${problems[0]}${more}`, { details: { problems, parts } });
}
