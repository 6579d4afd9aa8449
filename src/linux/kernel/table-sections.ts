// Every base chain costs every packet a hook call, and nftables can't jump between tables. So the overlay and
// policy rules don't get tables of their own. They are sections of the host's main table: groups of chains and
// sets named `SECTION/NAME`. The main table jumps to a few entry chains, which are empty while their section
// isn't in use. To the reconciler, a section is a table object whose parent is the main table.

import { tableName } from "./marks.ts";
import type { ChainDefinition, RuleStep, SetType, TableDefinition } from "./netlink/nftables/index.ts";
import {
  elementOf,
  hostNetns,
  type KernelObject,
  type NftTableObject,
  type TableSection,
} from "./objects.ts";

export const tableSections: readonly TableSection[] = ["overlay", "policy"];

const entries = {
  overlay: ["raw", "spoofed", "input", "forward", "egress"],
  policy: ["zone", "spoofed", "input", "forward"],
} as const;

/** The entry chains of all sections, as the main table declares them. */
export const entryChains: Readonly<Record<string, ChainDefinition>> = Object.fromEntries(
  tableSections.flatMap((section) => entries[section].map((name) => [`${section}/${name}`, { rules: [] }])),
);

/** Returns the section that a chain or set belongs to, if any. */
export function sectionOf(name: string): TableSection | undefined {
  return name.includes("/") ? tableSections.find((section) => name.startsWith(`${section}/`)) : undefined;
}

/**
 * Builds a section, adding its prefix to the names of `sets` and `chains` and to references to them. Any
 * other name refers to the main table. `return` hands a packet back to the main table, while `accept` skips
 * the main table's remaining rules.
 */
export function tableSection<Section extends TableSection>(
  section: Section,
  sets: TableDefinition["sets"],
  chains: TableDefinition["chains"] & Record<(typeof entries)[Section][number], ChainDefinition>,
): NftTableObject {
  const qualify = (step: RuleStep): RuleStep => {
    if ((step.kind === "lookup" || step.kind === "dynset") && step.set in sets)
      return { ...step, set: `${section}/${step.set}` };
    if (step.kind === "verdict" && "chain" in step.verdict && step.verdict.chain in chains)
      return { ...step, verdict: { ...step.verdict, chain: `${section}/${step.verdict.chain}` } };
    return step;
  };
  const qualified = Object.entries(chains).map(([name, chain]) => {
    const rules = chain.rules.map((rule) => ({ ...rule, steps: rule.steps.map(qualify) }));
    return [`${section}/${name}`, { ...chain, rules }];
  });
  const definition = {
    family: "inet",
    table: tableName,
    sets: Object.fromEntries(Object.entries(sets).map(([name, type]) => [`${section}/${name}`, type])),
    chains: Object.fromEntries(qualified),
  } as const;
  return { kind: "nft-table", netns: hostNetns, section, definition };
}

/** Like {@link elementOf}, for the sets of a section. */
export function sectionElementOf<Name extends string>(
  section: TableSection,
  sets: Readonly<Record<Name, SetType>>,
): ReturnType<typeof elementOf<Name>> {
  const element = elementOf(tableName, sets);
  return (set, key, more) => ({ ...element(set, key, more), set: `${section}/${set}` });
}

/** Splits a table read from the kernel into its main part and the sections that are in use. */
export function splitTable(whole: NftTableObject): readonly NftTableObject[] {
  const { family, table, sets, chains } = whole.definition;
  if (family !== "inet" || table !== tableName) return [whole];
  const partOf = <T>(members: Readonly<Record<string, T>>, section?: TableSection) =>
    Object.fromEntries(Object.entries(members).filter(([name]) => sectionOf(name) === section));

  const main = { ...whole.definition, sets: partOf(sets), chains: partOf(chains) };
  for (const [name, empty] of Object.entries(entryChains)) if (name in chains) main.chains[name] = empty;
  const sections = tableSections.flatMap((section) => {
    const definition = { family, table, sets: partOf(sets, section), chains: partOf(chains, section) };
    const isInUse =
      Object.keys(definition.sets).length > 0 ||
      Object.values(definition.chains).some(({ rules }) => rules.length > 0);
    return isInUse ? { ...whole, section, definition } : [];
  });
  return [{ ...whole, definition: main }, ...sections];
}

/**
 * The chains of the policy section that read and write cached verdicts. They aren't part of any plan. See
 * network/policy-rules/verdict-cache.ts.
 */
export const verdictCacheChains = { read: "policy/cache-read", write: "policy/cache-write" } as const;

/** Whether creating, changing or deleting an object turns off the verdict cache. */
export function invalidatesVerdicts(object: KernelObject): boolean {
  if (object.kind === "nft-table") return object.section === "policy";
  return object.kind === "nft-element" && sectionOf(object.set) === "policy";
}
