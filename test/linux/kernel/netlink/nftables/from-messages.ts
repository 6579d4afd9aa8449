import { compact } from "../../../../../src/core/index.ts";
import {
  type NetlinkMessage,
  readMessages,
  splitNfgenmsg,
  writeMessage,
} from "../../../../../src/linux/kernel/netlink/message.ts";
import { chainAttributes, chainFromWire } from "../../../../../src/linux/kernel/netlink/nftables/chain.ts";
import {
  type ElementWire,
  elementListAttributes,
  elementsFromWire,
  type SetElement,
} from "../../../../../src/linux/kernel/netlink/nftables/element.ts";
import {
  type ChainDefinition,
  type Change,
  type RuleStep,
  type SetType,
  sortElements,
  type TableDefinition,
} from "../../../../../src/linux/kernel/netlink/nftables/index.ts";
import {
  familyFromNumber,
  messageName,
  type TableFamily,
} from "../../../../../src/linux/kernel/netlink/nftables/protocol.ts";
import { ruleAttributes, ruleFromWire } from "../../../../../src/linux/kernel/netlink/nftables/rule.ts";
import { setAttributes, setFromWire } from "../../../../../src/linux/kernel/netlink/nftables/set.ts";
import { tableAttributes, tableFromWire } from "../../../../../src/linux/kernel/netlink/nftables/table.ts";
import { Writer } from "../../../../../src/linux/kernel/netlink/wire.ts";

/** The table that an nftables batch would create, reconstructed from its messages. */
export interface DecodedBatch {
  readonly definition: TableDefinition;
  /** Elements added to each named set. */
  readonly elements: Readonly<Record<string, readonly SetElement[]>>;
}

export function toMessages(changes: readonly Change[]): readonly NetlinkMessage[] {
  const writer = new Writer();
  for (const [i, change] of changes.entries()) writeMessage(writer, change, 0, i);
  return [...readMessages(Buffer.from(writer.finish()))];
}

interface SeenSet {
  readonly name: string;
  readonly type: SetType;
  readonly anonymous: boolean;
  readonly wires: ElementWire[];
}

/** Reconstructs a table from the messages that create it, whether sent by weft or nft. */
export function decodeBatch(messages: readonly NetlinkMessage[]): DecodedBatch {
  const reader = new Reader();
  for (const message of messages) reader.read(message);
  return reader.result();
}

class Reader {
  #table: Omit<TableDefinition, "sets" | "chains"> | undefined;
  readonly #chains = new Map<string, ChainDefinition>();
  readonly #sets = new Map<number, SeenSet>();

  read(message: NetlinkMessage): void {
    const name = messageName(message.type);
    if (name === undefined) return; // batch begin or end
    const { header, attributes } = splitNfgenmsg(message);
    const family = familyFromNumber(header.family);
    switch (name) {
      case "NFT_MSG_NEWTABLE": {
        const { table, flags } = tableFromWire(family, tableAttributes.read(attributes));
        this.#table = { family, table, ...compact({ flags }) };
        break;
      }
      case "NFT_MSG_NEWCHAIN": {
        const { chain, hook } = chainFromWire(family, chainAttributes.read(attributes));
        this.#chains.set(chain, { rules: [], ...compact({ hook }) });
        break;
      }
      case "NFT_MSG_NEWSET": {
        const wire = setAttributes.read(attributes);
        const { set, type, anonymous } = setFromWire(family, wire);
        this.#sets.set(wire.id ?? 0, { name: set, type, anonymous, wires: [] });
        break;
      }
      case "NFT_MSG_NEWSETELEM":
        this.#readElements(attributes);
        break;
      case "NFT_MSG_NEWRULE":
        this.#readRule(family, attributes);
        break;
      default:
        throw new Error(`unexpected ${name}`);
    }
  }

  #readElements(attributes: Buffer): void {
    const wire = elementListAttributes.read(attributes);
    const found =
      wire.setId === undefined
        ? [...this.#sets.values()].find(({ name }) => name === wire.set)
        : this.#sets.get(wire.setId);
    found?.wires.push(...(wire.elements ?? []));
  }

  #readRule(family: TableFamily, attributes: Buffer): void {
    const { chain, expressions } = ruleFromWire(family, ruleAttributes.read(attributes));
    const steps = expressions.map((expression): RuleStep => {
      if (expression.kind !== "lookup") return expression;
      const { setId, set, ...lookup } = expression;
      const seen = setId === undefined ? undefined : this.#sets.get(setId);
      if (seen === undefined || !seen.anonymous) return { ...lookup, set };
      const { key, data, interval } = seen.type;
      const type = { key, ...compact({ data, interval }) };
      const elements = sortElements(type, elementsFromWire(type, seen.wires));
      return { ...lookup, kind: "lookup-anonymous", type, elements };
    });
    const before = this.#chains.get(chain) ?? { rules: [] };
    this.#chains.set(chain, { ...before, rules: [...before.rules, { steps }] });
  }

  result(): DecodedBatch {
    if (this.#table === undefined) throw new Error("no table");
    const named = [...this.#sets.values()].filter(({ anonymous }) => !anonymous);
    return {
      definition: {
        ...this.#table,
        sets: Object.fromEntries(named.map(({ name, type }) => [name, type])),
        chains: Object.fromEntries(this.#chains),
      },
      elements: Object.fromEntries(
        named
          .filter(({ wires }) => wires.length > 0)
          .map(({ name, type, wires }) => [name, sortElements(type, elementsFromWire(type, wires))]),
      ),
    };
  }
}
