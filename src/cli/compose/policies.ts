// Policies, as a file of their own has them, or the key `x-weft-policies` of a Compose file.

import type { z } from "zod";
import { Policy } from "../../policy/index.ts";
import { parseDocuments, placeText, type Remark, remarkLines } from "./compose-node.ts";
import { ComposeValue } from "./compose-value.ts";

/** Notes where a file has a part of a policy, such as `policy db: ingress.0.from.1`. */
type Declare = (part: string, value: ComposeValue) => void;

/** The content of some files with policies. Each error begins with `FILE:LINE`. */
export interface PolicyFiles {
  /** Incomplete if there are errors. */
  readonly policies: Policy[];
  readonly errors: readonly string[];
  /** `FILE:LINE` of each part, by the words with which the daemon's messages begin. */
  readonly places: ReadonlyMap<string, string>;
}

/** Reads files whose documents are policies, or lists of policies. */
export function readPolicyFiles(
  files: readonly { readonly name: string; readonly text: string }[],
): PolicyFiles {
  const remarks: Remark[] = [];
  const places = new Map<string, string>();
  const remark = (one: Remark) => void remarks.push(one);
  const policies = files.flatMap(({ name: file, text }) => {
    const before = remarks.length;
    const values = parseDocuments(text, file, undefined, remark).flatMap((root) =>
      new ComposeValue(root, remark).items(),
    );
    if (values.length === 0 && remarks.length === before)
      remark({ file, line: 1, level: "error", text: "the file has no policy" });
    return values.flatMap(
      (value) => policyOf(value, (part, { place }) => places.set(part, placeText(place))) ?? [],
    );
  });
  return { policies, errors: remarkLines(remarks, "error"), places };
}

/** Reads one policy, and reports each mistake at its own line. `rename` gets the policy as it is written. */
export function policyOf(
  value: ComposeValue,
  declare: Declare,
  rename = (policy: Policy) => policy,
): Policy | undefined {
  const parts = new Map<string, ComposeValue>();
  const dataOf = (part: ComposeValue, path: readonly string[]): unknown => {
    parts.set(path.join("."), part);
    if (part.form === "list") return part.items().map((item, at) => dataOf(item, [...path, String(at)]));
    if (part.form === "mapping")
      return Object.fromEntries(part.entries().map(([key, member]) => [key, dataOf(member, [...path, key])]));
    if (part.form === "nothing") return null;
    const text = part.text();
    return /^\d{1,5}$/.test(text) && /(^|\.)(ports\.\d+|tests\.\d+\.port)$/.test(path.join("."))
      ? Number(text)
      : text;
  };
  const data = dataOf(value, []);
  // Assigning this key would replace a prototype, so a schema drops it. A selector without its label would match more.
  for (const [path, part] of parts) if (path.endsWith("__proto__")) part.refuse("no key may have this name");
  const result = Policy.safeParse(data, { error: wordsFor });
  for (const issue of result.error?.issues ?? []) {
    const path = issue.path.map(String);
    const part = parts.get(path.join("."));
    if (issue.code === "unrecognized_keys")
      for (const key of issue.keys)
        parts
          .get([...path, key].join("."))
          ?.refuse("a policy has no such key here: remove it, unless it is misspelt");
    else if (part !== undefined) part.refuse(issue.message);
    else (parts.get(path.slice(0, -1).join(".")) ?? value).refuseLack(path.at(-1) ?? "");
  }
  const policy = result.data && rename(result.data);
  if (policy !== undefined) for (const [path, part] of parts) declare(`policy ${policy.name}: ${path}`, part);
  return policy;
}

const forms: Readonly<Record<string, string>> = {
  array: "be a list, such as [a, b]",
  object: "have keys with values",
  record: "have keys with values",
};

function wordsFor(issue: z.core.$ZodRawIssue): string | undefined {
  if (issue.code !== "invalid_type") return undefined;
  const wanted = `it should ${forms[issue.expected] ?? "be a single value"}`;
  if (issue.input !== null) return wanted;
  const [key = "", ...below] = issue.path ?? [];
  const empty: Readonly<Record<PropertyKey, string>> = {
    ingress: "[] for no rule",
    egress: "[] for no rule",
    select: "{} for all containers",
  };
  return `it is empty: ${wanted}${below.length === 0 && empty[key] ? `; write ${empty[key]}` : ""}`;
}

/** Returns a policy of a stack under the names that the cluster has. A name that the file does not declare is one of the cluster already. */
export function inStack(
  policy: Policy,
  stack: string,
  services: readonly string[],
  networkOf: (key: string) => string,
): Policy {
  const peer = <P extends Policy["select"]>(one: P): P =>
    one.service !== undefined && services.includes(one.service)
      ? { ...one, service: `${stack}_${one.service}` }
      : one;
  const { ingress, egress, tests } = policy;
  return {
    ...policy,
    name: `${stack}_${policy.name}`,
    network: networkOf(policy.network),
    select: peer(policy.select),
    ...(ingress && {
      ingress: ingress.map((rule) => ({ ...rule, ...(rule.from && { from: rule.from.map(peer) }) })),
    }),
    ...(egress && { egress: egress.map((rule) => ({ ...rule, ...(rule.to && { to: rule.to.map(peer) }) })) }),
    ...(tests && {
      tests: tests.map((test) => ({
        ...test,
        ...(test.from && { from: peer(test.from) }),
        ...(test.to && { to: peer(test.to) }),
      })),
    }),
  };
}
