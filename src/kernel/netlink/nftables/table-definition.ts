import { compact, deepEqual } from "../../../core/index.ts";
import { KernelError } from "../../kernel-error.ts";
import type { NetlinkSocket } from "../socket.ts";
import { addChain, type Chain, type ChainHook, deleteChain } from "./chain.ts";
import type { Change, CreateOptions } from "./commit.ts";
import { listChains, listElements, listRules, listSets, listTables } from "./dump.ts";
import { flushSet, sortElements } from "./element.ts";
import type { Expression } from "./expressions/index.ts";
import { getGeneration } from "./generation.ts";
import type { TableName } from "./protocol.ts";
import { addRule, flushChain, type Rule, type RuleDefinition, type RuleStep } from "./rule.ts";
import { addSet, deleteSet, type NftSet, type SetType } from "./set.ts";
import { addTable, deleteTable, type Table, type TableFlag } from "./table.ts";

/** A chain and its rules, in their order. */
export interface ChainDefinition {
  /** Absent for a regular chain, which packets enter only by a jump. */
  readonly hook?: ChainHook;
  readonly rules: readonly RuleDefinition[];
  readonly comment?: string;
  /**
   * The administrator or another program manages the rules of this chain. {@link rebuildTable} leaves an
   * existing chain and its rules unchanged. The kernel does not store this flag.
   */
  readonly kept?: true;
}

/**
 * A whole table as plain data, either to be created or as read from the kernel. Two definitions describe the
 * same rule set if and only if they are deeply equal. A definition does not contain handles, the values of
 * counters, or the elements of named sets. The order of chains and sets has no meaning.
 */
export interface TableDefinition extends TableName {
  readonly flags?: readonly TableFlag[];
  readonly comment?: string;
  readonly sets: Readonly<Record<string, SetType>>;
  readonly chains: Readonly<Record<string, ChainDefinition>>;
}

/**
 * Returns the changes that create a table, its sets, its chains and then its rules, which may refer to the
 * sets and chains. With `exclusive`, the commit fails with EEXIST if the table exists. Otherwise the rules
 * are appended to the existing rules. To replace a table, use {@link rebuildTable}.
 */
export function createTable(definition: TableDefinition, options?: CreateOptions): readonly Change[] {
  const { family, table, chains } = definition;
  const name = { family, table };
  const entries = Object.entries(chains);
  return [
    ...addTable({ ...name, ...compact({ flags: definition.flags, comment: definition.comment }) }, options),
    ...Object.entries(definition.sets).flatMap(([set, type]) => addSet({ ...name, set }, type)),
    ...entries.flatMap(([chain, { hook, comment }]) =>
      addChain({ ...name, chain, ...compact({ hook, comment }) }),
    ),
    ...entries.flatMap(([chain, { rules }]) => rules.flatMap((rule) => addRule({ ...name, chain }, rule))),
  ];
}

/** How often a table is read again because the rule set changed during the read. */
const readAttempts = 50;

/** Result of {@link readTables}. */
export interface TablesRead {
  readonly definitions: readonly TableDefinition[];
  /** Number of tables that were not read. */
  readonly others: number;
}

/**
 * Reads the tables of all families whose name `isWanted`. Unless somebody changed a table, the result is deeply equal to the
 * definition that {@link createTable} received, apart from `kept`. Throws KernelError, EAGAIN if the rule set kept changing.
 */
export function readTables(socket: NetlinkSocket, isWanted: (name: string) => boolean): TablesRead {
  return whileUnchanged(socket, "tables", () => {
    const tables = listTables(socket);
    const named = tables.filter(({ table }) => isWanted(table));
    return {
      definitions: named.map((found) => definitionOf(socket, found)),
      others: tables.length - named.length,
    };
  });
}

/**
 * Calls `read` until the rule set does not change during the call, and returns the result. Throws KernelError
 * EAGAIN after too many attempts.
 */
function whileUnchanged<T>(socket: NetlinkSocket, object: string, read: () => T): T {
  for (let attempt = 0; attempt < readAttempts; attempt++) {
    const generation = getGeneration(socket);
    const found = read();
    if (getGeneration(socket) === generation) return found;
  }
  throw new KernelError({ errno: EAGAIN, call: "NFT_MSG_GETTABLE", object });
}

function definitionOf(socket: NetlinkSocket, { family, table, flags, comment }: Table): TableDefinition {
  const name = { family, table };
  const chains = listChains(socket, name);
  const rules = listRules(socket, name);
  const sets = listSets(socket, name);
  const anonymous = new Map(sets.filter((one) => one.anonymous).map((one) => [one.set, one]));
  const named = sets.filter((one) => !one.anonymous);
  const chainEntries = chains.map(({ chain, hook, comment: words }): [string, ChainDefinition] => {
    const own = rules.filter((rule) => rule.chain === chain);
    return [
      chain,
      { rules: own.map((rule) => define(socket, rule, anonymous)), ...compact({ hook, comment: words }) },
    ];
  });
  return {
    ...name,
    ...compact({ flags, comment }),
    sets: Object.fromEntries(named.map((one) => [one.set, one.type])),
    chains: Object.fromEntries(chainEntries),
  };
}

function define(socket: NetlinkSocket, rule: Rule, anonymous: ReadonlyMap<string, NftSet>): RuleDefinition {
  const steps = rule.expressions.map((one) => step(socket, one, anonymous));
  return { steps, ...compact({ comment: rule.comment }) };
}

/**
 * Converts an expression to its form in a definition. Removes the values of a counter, and replaces the name
 * of an anonymous set by the set itself.
 */
function step(
  socket: NetlinkSocket,
  expression: Expression,
  anonymous: ReadonlyMap<string, NftSet>,
): RuleStep {
  if (expression.kind === "counter") return { kind: "counter" };
  const set = expression.kind === "lookup" ? anonymous.get(expression.set) : undefined;
  if (expression.kind !== "lookup" || set === undefined) return expression;
  const { key, data, interval } = set.type;
  const type = { key, ...compact({ data, interval }) };
  const { from, into, inverted } = expression;
  const elements = sortElements(type, listElements(socket, set, type));
  return { kind: "lookup-anonymous", type, elements, from, ...compact({ into, inverted }) };
}

const EAGAIN = 11;

/**
 * Returns the changes that replace an existing table by `definition`. They must be committed in one
 * transaction, so that every packet meets either the old or the new rules. The elements of the defined sets
 * are deleted.
 *
 * If the definition marks an existing chain as `kept`, the chain stays with its rules. Its rules may use sets
 * and regular chains that are not in the definition, so these stay as well. Base chains that are not in the
 * definition are deleted. The table gets the flags of the definition but keeps its own comment, because the
 * kernel cannot change the comment of an existing table.
 *
 * Throws KernelError. The commit fails with ENOENT if the table does not exist.
 */
export function rebuildTable(socket: NetlinkSocket, definition: TableDefinition): readonly Change[] {
  const { family, table } = definition;
  const name = { family, table };
  const chains = listChains(socket, name);
  if (!chains.some(({ chain }) => definition.chains[chain]?.kept))
    return [...deleteTable(name), ...createTable(definition)];
  const sets = listSets(socket, name);
  return inPlace(name, definition, chains, new Map(sets.map((one) => [one.set, one])));
}

function inPlace(
  name: TableName,
  definition: TableDefinition,
  chains: readonly Chain[],
  sets: ReadonlyMap<string, NftSet>,
): readonly Change[] {
  const own = chains.filter(
    ({ chain, hook }) => !definition.chains[chain]?.kept && (hook ?? definition.chains[chain]),
  );
  const outdated = own.filter((one) => !isAsDefined(one, definition));
  const stays = new Set(chains.filter((one) => !outdated.includes(one)).map(({ chain }) => chain));
  const typed = Object.entries(definition.sets).map(([set, type]) => {
    const found = sets.get(set)?.type;
    return { set: { ...name, set }, type, found, same: deepEqual(found, type) };
  });
  const written = Object.entries(definition.chains);
  return [
    // Rules and elements are deleted first, because chains and sets cannot be deleted while rules or elements
    // refer to them.
    ...own.flatMap((one) => flushChain(one)),
    ...typed.flatMap(({ set, found }) => (found === undefined ? [] : flushSet(set))),
    ...outdated.flatMap((one) => deleteChain(one)),
    ...typed.flatMap(({ set, found, same }) => (found === undefined || same ? [] : deleteSet(set))),
    ...addTable({ ...name, flags: definition.flags ?? [] }), // changes only the flags
    ...typed.flatMap(({ set, type, same }) => (same ? [] : addSet(set, type))),
    ...written.flatMap(([chain, { hook, comment }]) =>
      stays.has(chain) ? [] : addChain({ ...name, chain, ...compact({ hook, comment }) }),
    ),
    ...written.flatMap(([chain, { rules, kept }]) =>
      kept && stays.has(chain) ? [] : rules.flatMap((rule) => addRule({ ...name, chain }, rule)),
    ),
  ];
}

/**
 * Whether an existing chain has the hook and comment of its definition. Otherwise the chain must be created
 * again, because the kernel can change only the policy of an existing chain.
 */
function isAsDefined({ chain, hook, comment }: Chain, { chains }: TableDefinition): boolean {
  const defined = chains[chain];
  return defined !== undefined && deepEqual(defined.hook, hook) && defined.comment === comment;
}
