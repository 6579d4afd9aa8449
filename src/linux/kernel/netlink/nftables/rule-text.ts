// Formats third-party rules in approximate nft syntax, so that users can find them in the output of `nft list
// ruleset` or `iptables -S`.

import { attribute, attributes } from "../attributes.ts";
import { bytes, readU16, text } from "../wire.ts";
import type { Register } from "./codecs.ts";
import type { SetElement } from "./element.ts";
import type { Expression, UnknownExpression } from "./expressions/expression.ts";
import type { PayloadLoad } from "./expressions/payload.ts";
import { decodeField, type FieldType, fieldDatatype } from "./fields.ts";
import type { KeyPart } from "./interval.ts";
import type { Rule } from "./rule.ts";
import { ctTypes, headerFields, metaTypes } from "./rules/field-types.ts";

/** Describes the value loaded into a register. */
interface Loaded {
  readonly name: string;
  readonly type: FieldType;
  /** Bitmask applied to the value. */
  readonly mask?: Buffer;
}

/** Returns the elements of an anonymous set. */
export type ElementsOf = (set: string) => readonly SetElement[];

/** Formats a rule. Unsupported expressions are shown by name in angle brackets. */
export function ruleText(
  { expressions, comment }: Pick<Rule, "expressions" | "comment">,
  elementsOf: ElementsOf,
  ipsetName: (index: number) => string,
): string {
  const registers = new Map<Register, Loaded>();
  const tokens = expressions.flatMap((expression) => {
    if (expression.kind === "unknown") {
      registers.clear(); // it may have loaded the value that the next expression compares
      return iptablesText(expression, ipsetName);
    }
    const loaded = load(expression, registers);
    if (loaded === undefined) return tokensOf(expression, registers, elementsOf);
    // A load into register 0 starts a new key; loads into later registers extend a concatenation.
    if (loaded.into === 0) registers.clear();
    registers.set(loaded.into, loaded);
    return [];
  });
  // Like nft, merge paired comparisons into a range and fold the protocol into port matches.
  const all = tokens
    .join(" ")
    .replace(/(\S+ \S+) >= (\S+) \1 <= (\S+)/g, "$1 $2-$3")
    .replace(
      /(?:meta l4proto|ip protocol|ip6 nexthdr) (tcp|udp|sctp) (.*\bth [sd]port)/,
      (_match, protocol: string, rest: string) => rest.replace(/\bth (?=[sd]port)/g, `${protocol} `),
    );
  return comment === undefined ? all : `${all} comment ${JSON.stringify(comment)}`;
}

function load(
  expression: Expression,
  registers: ReadonlyMap<Register, Loaded>,
): (Loaded & { readonly into: Register }) | undefined {
  const { kind } = expression;
  if (kind === "payload") return { ...headerField(expression), into: expression.into };
  if (kind === "meta") {
    const { key, into } = expression;
    return { name: /^[io]if/.test(key) ? key : `meta ${key}`, type: metaTypes[key], into };
  }
  if (kind === "ct")
    return { name: `ct ${expression.key}`, type: ctTypes[expression.key], into: expression.into };
  if (kind === "immediate") {
    const value = Buffer.from(expression.value, "hex");
    const type = ({ 2: "inet_service", 4: "ipv4_addr", 16: "ipv6_addr" } as const)[value.length] ?? {
      raw: value.length,
    };
    return { name: valueText(type, value), type, into: expression.into };
  }
  if (kind === "mask" || kind === "byteorder") {
    const source = registers.get(expression.from) ?? unknownValue;
    const type = kind === "byteorder" ? { integer: 8 * Math.min(4, expression.length) } : source.type;
    const mask = kind === "mask" && { mask: Buffer.from(expression.mask, "hex") };
    return { ...source, type, ...mask, into: expression.into };
  }
  if (kind === "lookup" || !("into" in expression)) return undefined;
  return { ...unknownValue, name: `<${kind}>`, into: expression.into };
}

const unknownValue: Loaded = { name: "<value>", type: { integer: 32, order: "host" } };

/**
 * Identifies the header field being loaded. A rule that matches a subnet might load just the first few bytes
 * of an address.
 */
function headerField({ base, offset, length }: PayloadLoad): Loaded {
  const candidates = Object.entries(headerFields).filter(
    ([, field]) => field.base === base && field.offset === offset,
  );
  const [name, field] =
    candidates.find(([, one]) => one.length === length) ??
    candidates.find(([, one]) => one.length > length && isAddress(one.type)) ??
    [];
  if (name !== undefined && field !== undefined) return { name, type: field.type };
  const header = { link: "ll", network: "nh", transport: "th", inner: "ih", tunnel: "tun" }[base];
  return { name: `@${header},${offset * 8},${length * 8}`, type: { raw: length } };
}

const timeUnits: Readonly<Record<number, string>> = {
  1: "second",
  60: "minute",
  3600: "hour",
  86400: "day",
  604800: "week",
};

function tokensOf(
  expression: Expression,
  registers: ReadonlyMap<Register, Loaded>,
  elementsOf: ElementsOf,
): readonly string[] {
  const at = (register: Register) => registers.get(register) ?? unknownValue;
  switch (expression.kind) {
    case "cmp":
      return [comparison(at(expression.from), expression.op, Buffer.from(expression.value, "hex"))];
    case "range": {
      const { name, type } = at(expression.from);
      const ends = [expression.low, expression.high].map((end) => valueText(type, Buffer.from(end, "hex")));
      return [name, ...(expression.op === "!=" ? ["!="] : []), ends.join("-")];
    }
    case "lookup": {
      const key = Array.from(registers.values(), ({ name }) => name).join(" . ");
      const operator = expression.into === "verdict" ? ["vmap"] : expression.inverted ? ["!="] : [];
      const isNamed = !expression.set.startsWith("__");
      return [key, ...operator, isNamed ? `@${expression.set}` : setText(elementsOf(expression.set))];
    }
    case "verdict":
      return [Object.values(expression.verdict).join(" ")];
    case "nat": {
      const target = [expression.address, expression.port].map((one) =>
        one === undefined ? "" : at(one).name,
      );
      return [`${expression.type} to ${target.join(":").replace(/:$/, "")}`];
    }
    case "meta-set":
    case "ct-set":
      return [`${expression.kind.replace("-set", "")} ${expression.key} set …`];
    case "ct-timeout":
      return [`ct timeout set ${JSON.stringify(expression.name)}`];
    case "counter":
      return [];
    case "limit": {
      const { over, rate, of, perSeconds } = expression;
      return [
        `limit rate ${over ? "over " : ""}${rate}${of === "bytes" ? " bytes" : ""}/${timeUnits[Number(perSeconds)]}`,
      ];
    }
    case "reject":
    case "masquerade":
      return [expression.kind];
    default:
      return [`<${expression.kind}>`];
  }
}

function comparison({ name, type, mask }: Loaded, op: string, value: Buffer): string {
  const shown = op === "==" ? "" : `${op} `;
  const { size, bits } = fieldDatatype(type);
  if (isAddress(type)) {
    const ones = (mask ?? Buffer.alloc(value.length, 0xff)).reduce(
      (sum, byte) => sum + Math.clz32(~(byte << 24)),
      0,
    );
    const address = valueText(type, Buffer.concat([value], size));
    return `${name} ${shown}${address}${ones < 8 * size ? `/${ones}` : ""}`;
  }
  if (mask === undefined) return `${name} ${shown}${valueText(type, value)}`;
  if (bits !== undefined && op === "!=" && value.every((byte) => byte === 0))
    return `${name} ${valueText(type, mask)}`;
  return `${name} & ${valueText(type, mask)} ${op} ${valueText(type, value)}`;
}

function valueText(type: FieldType, value: Buffer): string {
  if (type === "ifname") return JSON.stringify(value.includes(0) ? text.read(value) : `${value}*`);
  const { size, bits } = fieldDatatype(type);
  if (value.length !== size || (typeof type === "object" && "raw" in type))
    return `0x${value.toString("hex")}`;
  const decoded = decodeField(type, value);
  if (bits === undefined || typeof decoded === "string") return String(decoded);
  return (
    Object.keys(bits)
      .filter((bit) => (decoded & (bits[bit] ?? 0)) !== 0)
      .join(",") || "0"
  );
}

function isAddress(type: FieldType): boolean {
  return type === "ipv4_addr" || type === "ipv6_addr";
}

/** Maximum number of set elements to display. */
const maxElements = 8;

function setText(elements: readonly SetElement[]): string {
  const partText = (part: KeyPart) => (typeof part === "object" ? `${part.from}-${part.to}` : String(part));
  const keys = elements.map(({ key }) => (key === "*" ? key : key.map(partText).join(" . ")));
  const shown = keys.sort((a, b) => a.localeCompare(b, "en", { numeric: true })).slice(0, maxElements);
  return `{ ${[...shown, ...(keys.length === 0 || keys.length > maxElements ? ["…"] : [])].join(", ")} }`;
}

/** NFTA_MATCH_* and NFTA_TARGET_* from include/uapi/linux/netfilter/nf_tables_compat.h. */
const extensionAttributes = attributes({ name: attribute(1, text), info: attribute(3, bytes) });

/** NFTA_EXTHDR_SREG, which is present if the rule overwrites an option, such as the TCP MSS. */
const optionAttributes = attributes({ source: attribute(7, bytes) });

/** The nftables statements and iptables targets that change a packet or its connection tracking. */
const effects = {
  nat: ["nat", "masquerade", "redir", "DNAT", "SNAT", "MASQUERADE", "REDIRECT", "NETMAP"],
  conntrack: ["notrack", "NOTRACK", "CT"],
  mangle: ["payload-set", "exthdr-set", "meta-set", "tproxy", "MARK", "TCPMSS", "TPROXY", "TTL", "HL"],
};

/** Returns how a rule changes the packets that it matches, if it does. */
export function ruleEffect({ expressions }: Pick<Rule, "expressions">): keyof typeof effects | undefined {
  const names = expressions.map((one) => {
    if (one.kind !== "unknown") return one.kind;
    const data = Buffer.from(one.bytes ?? "", "hex");
    if (one.name === "exthdr" && optionAttributes.read(data).source !== undefined) return "exthdr-set";
    return one.name === "target" ? extensionAttributes.read(data).name : one.name;
  });
  return (["nat", "conntrack", "mangle"] as const).find((effect) =>
    effects[effect].some((name) => names.includes(name)),
  );
}

/** Formats iptables-nft extensions, decoding xt_tcp, xt_udp, xt_multiport_v1, xt_set_info and xt_comment_info. */
function iptablesText(
  { name: kind, bytes: hex = "" }: UnknownExpression,
  ipsetName: (index: number) => string,
): string {
  if (kind === "log") return kind;
  if (kind !== "match" && kind !== "target") return `<${kind}>`;
  const { name = "", info = [] } = extensionAttributes.read(Buffer.from(hex, "hex"));
  const data = Buffer.from(info);
  if (kind === "target") return name;
  if (name === "set") {
    const flags = data[3] ?? 0; // bit 0 inverts the match, and bit 1 selects the source
    return `${flags & 1 ? "! " : ""}match-set ${ipsetName(readU16(data, 0))} ${flags & 2 ? "src" : "dst"}`;
  }
  if (name === "comment") return `comment ${JSON.stringify(text.read(data))}`;
  if (name === "multiport") {
    const ports = Array.from({ length: data[1] ?? 0 }, (_, at) => {
      const isRange = data[32 + at] === 1;
      return `${readU16(data, 2 + 2 * at)}${isRange ? "-" : ", "}`;
    });
    return `th ${data[0] === 0 ? "sport" : "dport"} ${data[47] === 1 ? "!= " : ""}{ ${ports.join("").slice(0, -2)} }`;
  }
  if (name !== "tcp" && name !== "udp") return `<${name}>`;
  const inverted = data[name === "tcp" ? 11 : 8] ?? 0;
  const ports = ["sport", "dport"].flatMap((field, at) => {
    const [low, high] = [readU16(data, 4 * at), readU16(data, 4 * at + 2)];
    if (low === 0 && high === 65_535) return [];
    return `th ${field} ${inverted & (1 << at) ? "!= " : ""}${low}${low === high ? "" : `-${high}`}`;
  });
  return [...ports, ...(name === "tcp" && data[9] !== 0 ? ["<tcp flags>"] : [])].join(" ");
}

/** Returns the port ranges of an iptables match that tests nothing but the destination port. Otherwise empty. */
export function destinationPortsOf({
  name: kind,
  bytes: hex = "",
}: UnknownExpression): readonly (readonly [number, number])[] {
  const { name, info = [] } = kind === "match" ? extensionAttributes.read(Buffer.from(hex, "hex")) : {};
  const data = Buffer.from(info);
  // After xt_tcp's and xt_udp's source and destination ranges come the flags and inversions.
  if (
    (name === "tcp" || name === "udp") &&
    data.readUInt32BE(0) === 0xffff &&
    data.subarray(8, 12).every((byte) => byte === 0)
  )
    return [[readU16(data, 4), readU16(data, 6)]];
  if (name !== "multiport" || data[0] !== 1 || data[47] === 1) return [];
  // A flag marks each port that starts a range.
  const portAt = (at: number) => readU16(data, 2 + 2 * at);
  return Array.from({ length: data[1] ?? 0 }, (_, at) => [portAt(at), portAt(at + (data[32 + at] ?? 0))]);
}
