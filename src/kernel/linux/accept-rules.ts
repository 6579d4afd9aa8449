import { deepEqual } from "../../core/index.ts";
import { isKernelError } from "../kernel-error.ts";
import { acceptMark, isOwnTable } from "../marks.ts";
import { attribute, attributes } from "../netlink/attributes.ts";
import {
  accept,
  addRule,
  type Chain,
  type Change,
  counter,
  deleteRule,
  type Expression,
  listAllChains,
  listRules,
  masked,
  match,
  meta,
  type Rule,
  rule,
  type TableName,
} from "../netlink/nftables/index.ts";
import type { NetlinkSocket } from "../netlink/socket.ts";
import { bytes, encode, text, u32, u32be } from "../netlink/wire.ts";
import { type AcceptRuleObject, isForwardFamily, type NetnsRef } from "../objects.ts";
import { type Place, placeBeforeCatchAll, type RulesOf } from "./catch-all.ts";

/**
 * The rule as iptables 1.8.9 writes it in nftables mode (`nft --debug=netlink list ruleset` shows it). It has a
 * counter, because every rule of iptables has one.
 */
const definition = rule("ip", [match(masked(meta("mark"), acceptMark), "==", acceptMark), counter(), accept]);

/** The mark in the host's byte order, as rules and iptables' own mark match store it. */
const markBytes = encode(u32, acceptMark);

/** Attributes of a match of iptables, NFTA_MATCH_* of include/uapi/linux/netfilter/nf_tables_compat.h. */
const compatMatch = attributes({
  name: attribute(1, text),
  revision: attribute(2, u32be),
  info: attribute(3, bytes),
});

/**
 * Returns the chain in which weft's rule has to stand to overrule the catch-all of a base chain. Returns undefined if the base
 * chain has no catch-all. Throws KernelError.
 */
export function chainForAcceptRule(socket: NetlinkSocket, base: Chain): string | undefined {
  return placeBeforeCatchAll(base, foreignRulesOf(socket, base))?.chain;
}

/** Returns weft's accept rules in the tables of other programs that filter forwarded packets. Throws KernelError. */
export function foreignAcceptRules(socket: NetlinkSocket, netns: NetnsRef): readonly AcceptRuleObject[] {
  const chains = listAllChains(socket);
  const tables = new Map(chains.filter(isForward).map((base) => [`${base.family} ${base.table}`, base]));
  return [...tables.values()].flatMap(({ family, table }) => {
    if (isOwnTable(table) || !isForwardFamily(family)) return [];
    const withRule = new Set(ownRules(socket, { family, table }).map(({ chain }) => chain));
    return [...withRule].map((chain): AcceptRuleObject => {
      const object = { kind: "accept-rule", netns, family, table, chain } as const;
      return isAt(socket, object, placeOf(socket, object, chains)) ? object : { ...object, misplaced: true };
    });
  });
}

/**
 * Returns the changes that add the rule at its place, move it there, or delete it. Returns none if nothing has to change.
 * A chain that has no catch-all any more gets no rule. If the chain does not exist, the commit of an added rule fails with
 * ENOENT. Throws KernelError.
 */
export function acceptRuleChanges(
  socket: NetlinkSocket,
  op: "create" | "change" | "delete",
  object: AcceptRuleObject,
): readonly Change[] {
  const deletions = ownRules(socket, object, object.chain).flatMap((one) => deleteRule(one));
  if (op === "delete") return deletions;
  const chains = listAllChains(socket);
  if (!chains.some((one) => isSameTable(one, object) && one.chain === object.chain))
    return addRule(object, definition);
  const place = placeOf(socket, object, chains);
  if (place === undefined) return deletions;
  if (isAt(socket, object, place)) return [];
  const { before } = place;
  return [...deletions, ...addRule(object, definition, before === undefined ? undefined : { before })];
}

function isForward({ hook }: Chain): boolean {
  return hook?.hook === "forward";
}

function isSameTable(a: TableName, b: TableName): boolean {
  return a.family === b.family && a.table === b.table;
}

/** Returns where the rule has to stand in its chain now. `chains` are all chains of the namespace. */
function placeOf(
  socket: NetlinkSocket,
  object: AcceptRuleObject,
  chains: readonly Chain[],
): Place | undefined {
  const rulesOf = foreignRulesOf(socket, object);
  return chains
    .filter((base) => isForward(base) && isSameTable(base, object))
    .map((base) => placeBeforeCatchAll(base, rulesOf))
    .find((place) => place?.chain === object.chain);
}

/** Whether the chain has weft's rule at the place, and nowhere else. */
function isAt(socket: NetlinkSocket, object: AcceptRuleObject, place: Place | undefined): boolean {
  if (place === undefined) return false;
  const rules = rulesIn(socket, object, object.chain);
  const followers = rules.flatMap((one, at) => (isAcceptRule(one) ? [rules[at + 1]?.handle] : []));
  return followers.length === 1 && followers[0] === place.before;
}

/** Reads each chain once, and only if it is asked for: chains for other hooks may have thousands of rules. */
function foreignRulesOf(socket: NetlinkSocket, table: TableName): RulesOf {
  const read = new Map<string, readonly Rule[]>();
  return (chain) => {
    const rules = read.get(chain) ?? rulesIn(socket, table, chain).filter((one) => !isAcceptRule(one));
    read.set(chain, rules);
    return rules;
  };
}

/** Returns weft's rules in a table or in one of its chains, wherever they stand. */
function ownRules(socket: NetlinkSocket, table: TableName, chain?: string): readonly Rule[] {
  // A firewall may have thousands of rules. This decodes only those that contain the mark.
  return rulesIn(socket, table, chain, (attributes) => attributes.includes(markBytes)).filter(isAcceptRule);
}

/** Like {@link listRules}, but a table or chain that does not exist has no rules. */
function rulesIn(...query: Parameters<typeof listRules>): readonly Rule[] {
  try {
    return listRules(...query);
  } catch (error) {
    if (isKernelError(error, "ENOENT")) return [];
    throw error;
  }
}

function isAcceptRule({ expressions }: Rule): boolean {
  const steps = expressions.filter(({ kind }) => kind !== "counter");
  const own = definition.steps.filter(({ kind }) => kind !== "counter");
  const verdict = steps.slice(-1);
  return (
    deepEqual(steps, own) ||
    (steps.length === 2 && deepEqual(verdict, own.slice(-1)) && isMarkMatch(steps[0]))
  );
}

/**
 * Whether the expression is iptables' own mark match (struct xt_mark_mtinfo1), which versions before 1.8.9 write
 * instead.
 */
function isMarkMatch(step: Expression | undefined): boolean {
  if (step?.kind !== "unknown" || step.name !== "match" || step.bytes === undefined) return false;
  const { name, revision, info = Buffer.alloc(0) } = compatMatch.read(Buffer.from(step.bytes, "hex"));
  const wanted = Buffer.concat([markBytes, markBytes, Buffer.of(0)]); // mark, mask, not inverted
  return name === "mark" && revision === 1 && wanted.equals(info.subarray(0, wanted.length));
}
