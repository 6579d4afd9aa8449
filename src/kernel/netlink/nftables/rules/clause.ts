import { compact } from "../../../../core/index.ts";
import type { Verdict } from "../data.ts";
import type { FieldValue } from "../datatypes.ts";
import type { SetElement } from "../element.ts";
import type { Comparison, Dynset, Expression, MetaKey, NatFlag } from "../expressions/index.ts";
import type { KeyPart } from "../interval.ts";
import type { MapTerm, Term } from "./term.ts";

/** Refers to a named set of the table; see {@link set}. */
export interface SetReference {
  readonly set: string;
}

/**
 * Right side of a match: a value, a prefix ("10.0.0.0/8"), a range, a named set, or a list, which becomes an
 * anonymous set. In a list for a concatenation, each entry is a list with one part for each field.
 */
export type Operand = KeyPart | SetReference | readonly KeyPart[] | readonly (readonly KeyPart[])[];

/**
 * Operator of a match. "in" means "==" and reads better before a set. "has" tests whether at least one of the
 * given bits is set, "lacks" whether all of them are clear.
 */
export type MatchOperator = Comparison | "in" | "has" | "lacks";

/** Target of a NAT rule: an address, a port, or both. Each may be a range. */
export interface NatLiteral {
  readonly address?: KeyPart;
  readonly port?: KeyPart;
}

/** One part of a rule, as plain data. Clauses have the order of nft's syntax. A verdict is a clause too. */
export type Clause =
  | { readonly clause: "match"; readonly left: Term; readonly op: MatchOperator; readonly right: Operand }
  | { readonly clause: "set-meta"; readonly key: MetaKey; readonly value: FieldValue | Term }
  | { readonly clause: "set-zone"; readonly value: number | Term }
  | ({ readonly clause: "insert"; readonly key: Term } & Pick<Dynset, "set" | "op" | "inner">)
  | NatClause
  | { readonly clause: "masquerade"; readonly flags: readonly NatFlag[] }
  | { readonly clause: "verdict-map"; readonly of: Term; readonly map: string | readonly SetElement[] }
  | { readonly clause: "expression"; readonly expression: Expression }
  | Verdict;

/** Rewrites the source or destination to a fixed target, or to the data of a map. */
export interface NatClause {
  readonly clause: "nat";
  readonly type: "snat" | "dnat";
  readonly family: "ip" | "ip6";
  readonly to: NatLiteral | MapTerm;
  /** Contents of the map's data. */
  readonly data: "address-and-port" | "address";
  readonly flags: readonly NatFlag[];
}

/** Options of {@link dnat} and {@link snat}. */
export interface NatOptions {
  /** "address-and-port" if absent. */
  readonly data?: NatClause["data"];
  readonly flags?: readonly NatFlag[];
}

/** Refers to a set of the table by its name. */
export function set(name: string): SetReference {
  return { set: name };
}

/** Continues with the rule if the comparison is true. */
export function match(left: Term, op: MatchOperator, right: Operand): Clause {
  return { clause: "match", left, op, right };
}

/** Sets a property of the packet: `setMeta("mark", 5)`. */
export function setMeta(key: MetaKey, value: FieldValue | Term): Clause {
  return { clause: "set-meta", key, value };
}

/** Chooses the conntrack zone of a packet that conntrack has not seen yet. A later `notrack` has no effect then. */
export function setZone(value: number | Term): Clause {
  return { clause: "set-zone", value };
}

/** Puts a key into a dynamic set: nft's `add @set { key inner }` and `update @set { key inner }`. See {@link Dynset}. */
export function insert(op: Dynset["op"], set: string, key: Term, inner?: Dynset["inner"]): Clause {
  return { clause: "insert", op, set, key, ...compact({ inner }) };
}

/** Rewrites the destination: `dnat("ip", map(concat(...), "ports4"))`, `dnat("ip", { address, port })`. */
export function dnat(family: "ip" | "ip6", to: NatLiteral | MapTerm, options: NatOptions = {}): Clause {
  const { data = "address-and-port", flags = [] } = options;
  return { clause: "nat", type: "dnat", family, to, data, flags };
}

/** Rewrites the source. */
export function snat(family: "ip" | "ip6", to: NatLiteral | MapTerm, options: NatOptions = {}): Clause {
  const { data = "address-and-port", flags = [] } = options;
  return { clause: "nat", type: "snat", family, to, data, flags };
}

/** Rewrites the source address to the address of the outgoing interface. */
export function masquerade(...flags: readonly NatFlag[]): Clause {
  return { clause: "masquerade", flags };
}

/**
 * Applies the verdict that a verdict map has for `of`. `map` is the name of a map in the table, or the
 * elements of an anonymous map.
 */
export function verdictMap(of: Term, map: string | readonly SetElement[]): Clause {
  return { clause: "verdict-map", of, map };
}

/** Adds an expression unchanged. The caller must choose registers that do not conflict. */
export function expressionClause(expression: Expression): Clause {
  return { clause: "expression", expression };
}

/** Counts packets and bytes. */
export function counter(): Clause {
  return expressionClause({ kind: "counter" });
}

/** Continues with the rule for at most `rate` packets in `perSeconds` seconds, and for `burst` packets more at once. */
export function limit(rate: number, perSeconds: 1 | 60 | 3600 | 86400 | 604800, burst = 5): Clause {
  const amount = { rate: BigInt(rate), perSeconds: BigInt(perSeconds) };
  return expressionClause({ kind: "limit", of: "packets", ...amount, burst });
}

/** Writes the packet to the kernel's log. `level` is a LOGLEVEL_* number. */
export function log(prefix: string, level?: number): Clause {
  return expressionClause({ kind: "log", prefix, ...compact({ level }) });
}

/** Codes NFT_REJECT_ICMPX_*. */
const icmpxCodes = {
  "no-route": 0,
  "port-unreachable": 1,
  "host-unreachable": 2,
  "admin-prohibited": 3,
} as const;

/** Drops the packet and notifies the sender, by an ICMP error of the packet's family or by a TCP reset. */
export function reject(why: keyof typeof icmpxCodes | "tcp-reset" = "port-unreachable"): Clause {
  if (why === "tcp-reset") return expressionClause({ kind: "reject", with: "tcp-reset", code: 0 });
  return expressionClause({ kind: "reject", with: "icmpx", code: icmpxCodes[why] });
}

/** Accepts the packet at this hook. Chains that run later can still drop it. */
export const accept: Verdict = { verdict: "accept" };
/** Drops the packet. */
export const drop: Verdict = { verdict: "drop" };
/** Returns to the chain that contains the jump; nft's `return`. */
export const goBack: Verdict = { verdict: "return" };

/** Continues in another chain, and returns at its end. */
export function jump(chain: string): Verdict {
  return { verdict: "jump", chain };
}

/** Continues in another chain without returning. */
export function goTo(chain: string): Verdict {
  return { verdict: "goto", chain };
}
