import { compact } from "../../../../core/index.ts";
import { attribute, attributes, nested } from "../attributes.ts";
import { NLM_F_APPEND, NLM_F_CREATE } from "../message.ts";
import { bytes, type Codec, text, u64be } from "../wire.ts";
import type { ChainName } from "./chain.ts";
import type { Register } from "./codecs.ts";
import type { Change } from "./commit.ts";
import { addElements, type SetElement } from "./element.ts";
import { type Expression, expressionList } from "./expressions/index.ts";
import { describe, request, type TableFamily, type TableName } from "./protocol.ts";
import { type SetType, setRequest } from "./set.ts";
import { commentOf } from "./userdata.ts";

/** A lookup in an anonymous set, as in `tcp dport { 80, 443 }`. The set is deleted with its rule. */
export interface AnonymousLookup {
  readonly kind: "lookup-anonymous";
  /** The set's key and value types. There is no `size`, because an anonymous set never grows. */
  readonly type: Pick<SetType, "key" | "data" | "interval">;
  /** Sorted by encoded key; see {@link sortElements}. */
  readonly elements: readonly SetElement[];
  readonly from: Register;
  readonly into?: Register;
  readonly inverted?: true;
}

export type RuleStep = Expression | AnonymousLookup;

/** A rule's steps, without its comment or kernel-assigned handle. */
export interface RuleDefinition {
  readonly steps: readonly RuleStep[];
}

/** A rule as the kernel reports it. */
export interface Rule extends ChainName {
  /** ID used to replace or delete the rule. Unique within the table and never reused. */
  readonly handle: bigint;
  readonly expressions: readonly Expression[];
  readonly comment?: string;
}

/** Codec for the NFTA_RULE_* attributes. */
export const ruleAttributes = attributes({
  table: attribute(1, text),
  chain: attribute(2, text),
  handle: attribute(3, u64be),
  position: attribute(6, u64be),
  expressions: nested(4, expressionList),
  userdata: attribute(7, bytes),
});

type Wire = typeof ruleAttributes extends Codec<infer T> ? T : never;

export function ruleFromWire(family: TableFamily, wire: Wire): Rule {
  return {
    family,
    table: wire.table ?? "",
    chain: wire.chain ?? "",
    handle: wire.handle ?? 0n,
    expressions: wire.expressions ?? [],
    ...compact({ comment: commentOf(wire.userdata) }),
  };
}

export interface RuleName extends ChainName {
  readonly handle: bigint;
}

const describeRules = (name: ChainName) => describe("rule in chain", name, name.chain);
const describeRule = (name: RuleName) => describe("rule", name, name.chain, `handle ${name.handle}`);

/** Builds the changes that create a rule's anonymous sets and then add it, last or `before` a handle. */
export function addRule(chain: ChainName, rule: RuleDefinition, before?: bigint): readonly Change[] {
  const sets: Change[] = [];
  const expressions = rule.steps.map((step) => lowerStep(chain, step, sets));
  const change = request({
    call: "NFT_MSG_NEWRULE",
    family: chain.family,
    flags: before === undefined ? NLM_F_CREATE | NLM_F_APPEND : NLM_F_CREATE,
    object: describeRules(chain),
    codec: ruleAttributes,
    value: { position: before, table: chain.table, chain: chain.chain, expressions },
  });
  return [...sets, change];
}

export function deleteRule(name: RuleName): readonly Change[] {
  const { chain, handle } = name;
  return [deletion(name, describeRule(name), { chain, handle })];
}

/** Builds a change that deletes all rules in a chain. */
export function flushChain(name: ChainName): readonly Change[] {
  return [deletion(name, describeRules(name), { chain: name.chain })];
}

function deletion(
  table: TableName,
  object: string,
  value: { readonly chain?: string; readonly handle?: bigint },
): Change {
  const call = "NFT_MSG_DELRULE";
  const { family } = table;
  return request({ call, family, object, codec: ruleAttributes, value: { table: table.table, ...value } });
}

/** The most recent anonymous set ID. IDs only need to be unique within a batch, so wraparound is safe. */
let lastSetId = 0;

/**
 * Converts a rule step to a kernel expression. If the step uses an anonymous set, the requests that create
 * the set are appended to `sets`.
 */
function lowerStep(table: TableName, step: RuleStep, sets: Change[]): Expression {
  if (step.kind !== "lookup-anonymous") return step;
  lastSetId = (lastSetId + 1) >>> 0;
  // The kernel picks the final set name by replacing %d, so this batch must refer to the set by ID.
  const name = { ...table, set: step.type.data === undefined ? "__set%d" : "__map%d" };
  sets.push(setRequest(name, sizedType(step), { id: lastSetId, anonymous: true }));
  sets.push(...addElements(name, step.type, step.elements, lastSetId));
  const { from, into, inverted } = step;
  return { kind: "lookup", set: name.set, setId: lastSetId, from, ...compact({ into, inverted }) };
}

/** Adds the element count as a size hint, so that the kernel can pick the best set implementation. */
function sizedType({ type, elements }: AnonymousLookup) {
  return type.interval ? type : { ...type, size: elements.length };
}
