import { compact, deepEqual } from "../../../../core/index.ts";
import { KernelError } from "../../kernel-error.ts";
import type { NetlinkSocket } from "../socket.ts";
import { addChain, type Chain, type ChainHook, deleteChain } from "./chain.ts";
import type { Change, CreateOptions } from "./commit.ts";
import { addTcpTimeouts, listTcpTimeouts, type TcpTimeouts } from "./ct-timeout.ts";
import { listChains, listElements, listRules, listSets, listTables } from "./dump.ts";
import { flushSet, sortElements } from "./element.ts";
import type { Expression } from "./expressions/index.ts";
import { getGeneration } from "./generation.ts";
import type { TableName } from "./protocol.ts";
import { addRule, flushChain, type RuleDefinition, type RuleStep } from "./rule.ts";
import { addSet, deleteSet, type NftSet, type SetType } from "./set.ts";
import { addTable, deleteTable, type Table, type TableFlag } from "./table.ts";

export interface ChainDefinition {
  /** Absent for regular chains, which are only reachable through a jump. */
  readonly hook?: ChainHook;
  readonly rules: readonly RuleDefinition[];
  /**
   * Marks the chain's rules as managed by the administrator or another tool, so {@link rebuildTable} leaves
   * an existing chain untouched. This flag is not stored in the kernel.
   */
  readonly kept?: true;
}

/**
 * An entire table as plain data, either desired or read from the kernel. Two definitions describe the same
 * ruleset if and only if they are deeply equal. Handles, comments, counter values and the elements of named
 * sets are excluded, and the order of chains and sets is not significant.
 */
export interface TableDefinition extends TableName {
  readonly flags?: readonly TableFlag[];
  readonly sets: Readonly<Record<string, SetType>>;
  readonly chains: Readonly<Record<string, ChainDefinition>>;
  /** `ct timeout` objects by name. Not supported in a table with `kept` chains. */
  readonly timeouts?: Readonly<Record<string, TcpTimeouts>>;
}

/**
 * Builds the changes that create a table and its sets, chains and rules, in dependency order. If the table
 * already exists, the rules are appended to it. Set `exclusive` to fail with EEXIST instead. Use
 * {@link rebuildTable} to replace a table.
 */
export function createTable(definition: TableDefinition, options?: CreateOptions): readonly Change[] {
  return [...addTable(definition, options), ...addContents(definition)];
}

/** Builds the changes that add a definition's sets, chains and rules to an existing table. */
export function addContents(definition: TableDefinition): readonly Change[] {
  const { family, table, chains } = definition;
  const name = { family, table };
  const entries = Object.entries(chains);
  return [
    ...Object.entries(definition.sets).flatMap(([set, type]) => addSet({ ...name, set }, type)),
    ...Object.entries(definition.timeouts ?? {}).map((entry) => addTcpTimeouts(name, ...entry)),
    ...entries.flatMap(([chain, { hook }]) => addChain({ ...name, chain, ...compact({ hook }) })),
    ...entries.flatMap(([chain, { rules }]) => rules.flatMap((rule) => addRule({ ...name, chain }, rule))),
  ];
}

/** Maximum attempts to get a consistent read while the ruleset is changing. */
const readAttempts = 50;

export interface TablesRead {
  readonly definitions: readonly TableDefinition[];
  /** Number of tables that were filtered out. */
  readonly others: number;
}

/**
 * Reads the tables, in any family, whose name satisfies `isWanted`. Definitions round-trip through
 * {@link createTable}, except for the `kept` flag. Throws KernelError (EAGAIN if the ruleset keeps changing).
 */
export function readTables(socket: NetlinkSocket, isWanted: (name: string) => boolean): TablesRead {
  return consistentRead(socket, "tables", () => {
    const tables = listTables(socket);
    const named = tables.filter(({ table }) => isWanted(table));
    return {
      definitions: named.map((found) => definitionOf(socket, found)),
      others: tables.length - named.length,
    };
  });
}

/** Retries `read` until it runs with no concurrent ruleset change. Gives up with KernelError (EAGAIN). */
function consistentRead<T>(socket: NetlinkSocket, object: string, read: () => T): T {
  for (let attempt = 0; attempt < readAttempts; attempt++) {
    const generation = getGeneration(socket);
    const found = read();
    if (getGeneration(socket) === generation) return found;
  }
  throw new KernelError({ errno: EAGAIN, call: "NFT_MSG_GETTABLE", object });
}

function definitionOf(socket: NetlinkSocket, { family, table, flags }: Table): TableDefinition {
  const name = { family, table };
  const chains = listChains(socket, name);
  const rules = listRules(socket, name);
  const sets = listSets(socket, name);
  const timeouts = listTcpTimeouts(socket, name);
  const anonymous = new Map(sets.filter((one) => one.anonymous).map((one) => [one.set, one]));
  const named = sets.filter((one) => !one.anonymous);
  const chainEntries = chains.map(({ chain, hook }): [string, ChainDefinition] => {
    const own = rules
      .filter((rule) => rule.chain === chain)
      .map(({ expressions }) => ({ steps: expressions.map((one) => toRuleStep(socket, one, anonymous)) }));
    return [chain, { rules: own, ...compact({ hook }) }];
  });
  return {
    ...name,
    ...compact({ flags }),
    sets: Object.fromEntries(named.map((one) => [one.set, one.type])),
    chains: Object.fromEntries(chainEntries),
    ...(timeouts.length > 0 && { timeouts: Object.fromEntries(timeouts) }),
  };
}

/** Normalizes an expression read from the kernel: strips counter values and inlines anonymous sets. */
function toRuleStep(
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
 * Builds the changes that replace an existing table with `definition`. Commit them in one transaction, so
 * that every packet sees either the old rules or the new ones. All sets in the definition are flushed.
 *
 * If the definition marks an existing chain as `kept`, that chain and its rules are preserved, along with any
 * sets and regular chains not in the definition, since those rules may use them. Unknown base chains are
 * deleted. The table's flags are updated.
 *
 * `isDeleted` names the chains that the same transaction has already deleted.
 *
 * Throws KernelError. The commit fails with ENOENT if the table doesn't exist.
 */
export function rebuildTable(
  socket: NetlinkSocket,
  definition: TableDefinition,
  isDeleted: (chain: string) => boolean = () => false,
): readonly Change[] {
  const { family, table } = definition;
  const name = { family, table };
  const chains = listChains(socket, name).filter(({ chain }) => !isDeleted(chain));
  if (!chains.some(({ chain }) => definition.chains[chain]?.kept))
    return [...deleteTable(name), ...createTable(definition)];
  const sets = listSets(socket, name);
  return rebuildInPlace(name, definition, chains, new Map(sets.map((one) => [one.set, one])));
}

function rebuildInPlace(
  name: TableName,
  definition: TableDefinition,
  chains: readonly Chain[],
  sets: ReadonlyMap<string, NftSet>,
): readonly Change[] {
  const own = chains.filter(
    ({ chain, hook }) => !definition.chains[chain]?.kept && (hook ?? definition.chains[chain]),
  );
  const outdated = own.filter((one) => !isAsDefined(one, definition));
  const retained = new Set(chains.filter((one) => !outdated.includes(one)).map(({ chain }) => chain));
  const typed = Object.entries(definition.sets).map(([set, type]) => {
    const found = sets.get(set)?.type;
    return { set: { ...name, set }, type, found, same: deepEqual(found, type) };
  });
  const written = Object.entries(definition.chains);
  return [
    // Flush rules and elements first, because chains and sets can't be deleted while they are referenced.
    ...own.flatMap((one) => flushChain(one)),
    ...typed.flatMap(({ set, found }) => (found === undefined ? [] : flushSet(set))),
    ...outdated.flatMap((one) => deleteChain(one)),
    ...typed.flatMap(({ set, found, same }) => (found === undefined || same ? [] : deleteSet(set))),
    ...addTable({ ...name, flags: definition.flags ?? [] }), // changes only the flags
    ...typed.flatMap(({ set, type, same }) => (same ? [] : addSet(set, type))),
    ...written.flatMap(([chain, { hook }]) =>
      retained.has(chain) ? [] : addChain({ ...name, chain, ...compact({ hook }) }),
    ),
    ...written.flatMap(([chain, { rules, kept }]) =>
      kept && retained.has(chain) ? [] : rules.flatMap((rule) => addRule({ ...name, chain }, rule)),
    ),
  ];
}

/**
 * Whether an existing chain's hook matches its definition. If not, it must be recreated, because
 * the kernel can only change a chain's policy in place.
 */
function isAsDefined({ chain, hook }: Chain, { chains }: TableDefinition): boolean {
  const defined = chains[chain];
  return defined !== undefined && deepEqual(defined.hook, hook);
}
