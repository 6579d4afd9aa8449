import { attribute, attributes } from "../netlink/attributes.ts";
import type { Chain, Expression, Rule, Verdict } from "../netlink/nftables/index.ts";
import { text } from "../netlink/wire.ts";

/** A place for a rule in a table. */
export interface Place {
  readonly chain: string;
  /** The handle of the rule that follows. Absent at the end of the chain. */
  readonly before?: bigint;
}

/** Returns the rules of a chain in one table of another firewall, without weft's. */
export type RulesOf = (chain: string) => readonly Rule[];

/** What a rule does with the packets that come to it. A rule that treats only some of them is an "other" rule. */
type Effect = "refuses" | "accepts" | "logs" | "other";

interface Step {
  readonly effect: Effect;
  /** Just before the rule. */
  readonly place: Place;
}

/** The rules that a packet passes if no specific rule takes it, and the place where it leaves the chain after them. */
interface Way {
  readonly steps: readonly Step[];
  readonly end: Place;
}

/**
 * Returns the place just before the catch-all of a base chain. The catch-all is the policy or rule that refuses every packet
 * for which the firewall has no specific rule. It may be in a chain that the base chain calls. Returns undefined if such
 * packets are accepted.
 */
export function placeBeforeCatchAll(base: Chain, rulesOf: RulesOf): Place | undefined {
  const isFirewalld = base.table === "firewalld";
  // firewalld's zones are called for some links and for all others, but they are no helpers.
  const helpers = isFirewalld ? new Set<string>() : helperChains(base.chain, rulesOf);
  const { steps, end } = wayThrough(base.chain, rulesOf, helpers);
  const last = steps.find(isFinal);
  if (last === undefined ? base.hook?.policy !== "drop" : last.effect === "accepts") return undefined;
  const zone = isFirewalld ? defaultZone(rulesOf) : undefined;
  if (zone !== undefined) return { chain: zone };
  let first = last === undefined ? steps.length : steps.indexOf(last);
  // These rules would log weft's packets as refused.
  while (steps[first - 1]?.effect === "logs") first--;
  return steps[first]?.place ?? end;
}

function isFinal({ effect }: Step): boolean {
  return effect === "refuses" || effect === "accepts";
}

/** Follows the jumps that all packets take. The steps of the `helpers` get the place of the jump. The kernel allows no loops. */
function wayThrough(chain: string, rulesOf: RulesOf, helpers: ReadonlySet<string>): Way {
  const steps: Step[] = [];
  for (const rule of rulesOf(chain)) {
    const place = { chain, before: rule.handle };
    const verdict = isForAll(rule) ? verdictOf(rule) : undefined;
    if (verdict?.verdict === "return") return { steps, end: place };
    if (verdict === undefined || !("chain" in verdict)) {
      steps.push({ effect: effectOf(rule), place });
      continue;
    }
    const called = wayThrough(verdict.chain, rulesOf, helpers);
    if (isSpecific(verdict.chain, rulesOf)) steps.push({ effect: "other", place });
    else if (helpers.has(verdict.chain)) steps.push(...called.steps.map(({ effect }) => ({ effect, place })));
    else steps.push(...called.steps);
    if (verdict.verdict === "goto") return { steps, end: called.end };
  }
  return { steps, end: { chain } };
}

/**
 * Whether even a last drop in the chain is no catch-all. It is none if the chain lets some packets return before it. Docker
 * keeps DOCKER-USER for the admin's rules about containers, and these hold for weft's containers too.
 */
function isSpecific(chain: string, rulesOf: RulesOf): boolean {
  const returnsSome = (rule: Rule) => verdictOf(rule)?.verdict === "return" && !isForAll(rule);
  return chain === "DOCKER-USER" || rulesOf(chain).some(returnsSome);
}

/**
 * Returns the chains that specific rules call in place of a verdict, such as one that logs and drops. An accept rule in such a
 * chain would overrule these rules. A chain that can accept packets is a rule set, and no helper.
 */
function helperChains(base: string, rulesOf: RulesOf): ReadonlySet<string> {
  const specific = rulesFrom(base, rulesOf).filter((rule) => !isForAll(rule));
  const called = new Set(specific.flatMap((rule) => calledChain(rule) ?? []));
  const accepts = (rule: Rule) => verdictOf(rule)?.verdict === "accept";
  const helpers = [...called].filter((chain) => !rulesFrom(chain, rulesOf).some(accepts));
  return new Set(helpers.flatMap((chain) => [...chainsFrom(chain, rulesOf)]));
}

/** Returns a chain and all chains that it calls, also through others. */
function chainsFrom(first: string, rulesOf: RulesOf): ReadonlySet<string> {
  const chains = new Set([first]);
  // A Set also returns elements that are added during the loop.
  for (const chain of chains) for (const rule of rulesOf(chain)) chains.add(calledChain(rule) ?? chain);
  return chains;
}

function rulesFrom(first: string, rulesOf: RulesOf): readonly Rule[] {
  return [...chainsFrom(first, rulesOf)].flatMap((chain) => rulesOf(chain));
}

/**
 * Returns the chain of the default zone of firewalld 2, to which weft's bridges belong. This version repeats its catch-all for
 * each pair of zones, with the pair's links as conditions. All these rules follow a jump to the zone's chain.
 */
function defaultZone(rulesOf: RulesOf): string | undefined {
  const called = rulesOf("filter_FORWARD_POLICIES").filter(isForAll).map(calledChain);
  return called.find((chain) => chain?.startsWith("filter_FWD_") && !chain.startsWith("filter_FWD_policy_"));
}

function calledChain(rule: Rule): string | undefined {
  const verdict = verdictOf(rule);
  return verdict !== undefined && "chain" in verdict ? verdict.chain : undefined;
}

function verdictOf({ expressions }: Rule): Verdict | undefined {
  const last = expressions.at(-1);
  return last?.kind === "verdict" ? last.verdict : undefined;
}

/** The expressions that log a packet, that refuse it, and that do nothing to it. Names as {@link nameOf} returns them. */
const logging = ["log", "target LOG", "target NFLOG"];
const rejecting = ["reject", "target REJECT"];
const idle = ["counter", "match comment"];

function consistsOf({ expressions }: Rule, names: readonly string[]): boolean {
  return expressions.every((expression) => names.includes(nameOf(expression)));
}

/** Whether the rule has no condition. */
function isForAll(rule: Rule): boolean {
  return consistsOf(rule, [...idle, ...logging, ...rejecting, "verdict"]);
}

function effectOf(rule: Rule): Effect {
  const has = (names: readonly string[]) => rule.expressions.some((one) => names.includes(nameOf(one)));
  if (has(logging) && consistsOf(rule, [...idle, ...logging, "limit", "match limit"])) return "logs";
  if (!isForAll(rule)) return "other";
  const verdict = verdictOf(rule)?.verdict;
  if (verdict === "drop" || has(rejecting)) return "refuses";
  return verdict === "accept" ? "accepts" : "other";
}

/** NFTA_MATCH_NAME and NFTA_TARGET_NAME of include/uapi/linux/netfilter/nf_tables_compat.h. */
const extension = attributes({ name: attribute(1, text) });

/** Returns the kind of an expression. An extension of iptables is named like `match comment` or `target REJECT`. */
function nameOf(expression: Expression): string {
  if (expression.kind !== "unknown") return expression.kind;
  const { name, bytes = "" } = expression;
  if (name !== "match" && name !== "target") return name;
  return `${name} ${extension.read(Buffer.from(bytes, "hex")).name}`;
}
