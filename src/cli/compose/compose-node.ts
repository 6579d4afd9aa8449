import { isAlias, isMap, isNode, isScalar, isSeq, LineCounter, parseAllDocuments, stringify } from "yaml";
import { messageOf } from "../../core/index.ts";
import { groupWarnings } from "../text/group-warnings.ts";
import { interpolate, type Variables } from "./interpolate.ts";

export interface SourceLocation {
  readonly file: string;
  readonly line: number;
}

/** An error or warning at a specific line of a Compose file. */
export interface Diagnostic extends SourceLocation {
  readonly level: "error" | "warning";
  readonly text: string;
  /** The key path of the value, such as `services`, `web`, `ports`. */
  readonly path?: readonly string[];
  /** Set on warnings that may repeat across resources. See {@link groupWarnings}. */
  readonly group?: { readonly resource: string; readonly topic: string };
}

export function formatLocation({ file, line }: SourceLocation): string {
  return `${file}:${line}`;
}

/** Formats the diagnostics of one level, sorted by location with repeats merged. */
export function formatDiagnostics(
  diagnostics: readonly Diagnostic[],
  wanted: Diagnostic["level"],
): readonly string[] {
  const found = diagnostics.filter(({ level }) => level === wanted);
  found.sort((a, b) => a.file.localeCompare(b.file) || a.line - b.line);
  return groupWarnings(
    found.map((one) => {
      const text = `${formatLocation(one)}: ${one.text}`;
      return { text, resource: "", topic: text, ...one.group };
    }),
  );
}

/** A Compose AST node with anchors and variables resolved. Merging ASTs preserves source locations. */
export type ComposeNode = {
  /** For a mapping entry, the location of its key. */
  readonly place: SourceLocation;
  /** Controls how the node replaces a value from an earlier file (compose-spec, 13-merge.md). */
  readonly tag?: "!reset" | "!override" | undefined;
} & (
  | { readonly form: "nothing" }
  | {
      readonly form: "text";
      /** The source text, so that 1.10 doesn't become 1.1. */
      readonly text: string;
      readonly isQuoted?: boolean;
      /** Interpolation diagnostics, reported only if the value is used. */
      readonly diagnostics?: readonly Pick<Diagnostic, "level" | "text">[];
    }
  | { readonly form: "list"; readonly items: readonly ComposeNode[] }
  | { readonly form: "mapping"; readonly members: ReadonlyMap<string, ComposeNode> }
);

/** Limit on the number of values after alias expansion, to stop "billion laughs" attacks. */
const maxValues = 1_000_000;

/** Parses a Compose file. Returns an empty node if the YAML is invalid. */
export function parseCompose(
  source: string,
  file: string,
  variables: Variables,
  report: (report: Diagnostic) => void,
): ComposeNode {
  const [root, extra] = parseDocuments(source, file, variables, report);
  if (root !== undefined && extra === undefined) return root;
  if (extra !== undefined)
    report({
      ...extra.start,
      level: "error",
      text: "invalid YAML: multiple documents are not supported. Move this one to its own file and add -c FILE",
    });
  return { form: "nothing", place: { file, line: 1 } };
}

/** Parses all YAML documents, or returns [] on error. Interpolates only if `variables` is given. */
export function parseDocuments(
  source: string,
  file: string,
  variables: Variables | undefined,
  report: (report: Diagnostic) => void,
): readonly (ComposeNode & { readonly start: SourceLocation })[] {
  const lineCounter = new LineCounter();
  const documents = parseAllDocuments(source, { lineCounter, merge: true, prettyErrors: false });
  const locationAt = (offset = 0) => ({ file, line: lineCounter.linePos(offset).line || 1 });
  const problems = documents
    .flatMap(({ errors, warnings }) => [...errors, ...warnings])
    .filter(({ message }) => !/^Unresolved tag: !(reset|override)$/.test(message))
    .map(({ pos: [offset], message }) => ({ ...locationAt(offset), message }));
  const anchors = new Map<string, { readonly node: ComposeNode; readonly values: number }>();
  let values = 0;

  const nodeOf = (yaml: unknown, place = locationAt(isNode(yaml) ? yaml.range?.[0] : 0)): ComposeNode => {
    if (isAlias(yaml)) {
      const anchored = anchors.get(yaml.source);
      if (anchored === undefined)
        problems.push({
          ...place,
          message: `alias ${yaml.source} refers to an undefined anchor${yaml.source.startsWith(".") ? ". Quote names that start with *" : ""}`,
        });
      values += anchored?.values ?? 0;
      return { ...(anchored?.node ?? { form: "nothing" }), place };
    }
    const before = values++;
    const tag = (["!reset", "!override"] as const).find((one) => isNode(yaml) && yaml.tag === one);
    const node = { ...contentOf(yaml), place, tag };
    if (isNode(yaml) && yaml.anchor !== undefined)
      anchors.set(yaml.anchor, { node, values: values - before });
    return node;
  };
  const contentOf = (yaml: unknown) => {
    if (isSeq(yaml)) return { form: "list", items: yaml.items.map((item) => nodeOf(item)) } as const;
    if (!isMap(yaml))
      return isScalar(yaml) && yaml.value !== null
        ? { ...withVariables(yaml.source ?? "", variables), isQuoted: yaml.type !== "PLAIN" }
        : ({ form: "nothing" } as const);
    const members = new Map<string, ComposeNode>();
    for (const { key, value } of yaml.items) {
      const name = String(isScalar(key) ? key.source : key);
      const member = nodeOf(value, locationAt(isNode(key) ? key.range?.[0] : 0));
      if (name !== "<<") members.set(name, member);
      else if (!applyMergeKey(members, member))
        problems.push({ ...member.place, message: "the merge key << requires a mapping" });
    }
    return { form: "mapping", members } as const;
  };

  // A trailing `---` starts an empty document.
  const nonEmpty = documents.filter(
    ({ contents }) => problems.length === 0 && (!isScalar(contents) || contents.value !== null),
  );
  const roots = nonEmpty.map(({ contents, range }) => ({ ...nodeOf(contents), start: locationAt(range[0]) }));
  if (values > maxValues)
    problems.push({ ...locationAt(), message: `aliases expand to more than ${maxValues} values` });
  for (const { message, ...place } of problems)
    report({ ...place, level: "error", text: `invalid YAML: ${message}` });
  return problems.length === 0 ? roots : [];
}

/**
 * Applies a `<<` merge key without overwriting existing keys (yaml.org/type/merge.html). Returns false if its
 * value is not a mapping or a list of mappings.
 */
function applyMergeKey(members: Map<string, ComposeNode>, others: ComposeNode): boolean {
  if (others.form === "list") return others.items.every((other) => applyMergeKey(members, other));
  if (others.form !== "mapping") return others.form === "nothing";
  for (const [name, member] of others.members) if (!members.has(name)) members.set(name, member);
  return true;
}

function withVariables(source: string, variables: Variables | undefined) {
  if (variables === undefined) return { form: "text", text: source } as const;
  const diagnostics: Pick<Diagnostic, "level" | "text">[] = [];
  const onUnset = (name: string) =>
    diagnostics.push({
      level: "warning",
      text: `variable ${name} is not set. Defaulting to an empty string`,
    });
  try {
    return { form: "text", text: interpolate(source, variables, onUnset), diagnostics } as const;
  } catch (error) {
    return { form: "text", text: "", diagnostics: [{ level: "error", text: messageOf(error) }] } as const;
  }
}

/** Looks up a key. Returns undefined if the node is not a mapping. */
export function memberOf(node: ComposeNode | undefined, key: string): ComposeNode | undefined {
  return node?.form === "mapping" ? node.members.get(key) : undefined;
}

export function textOf(node: ComposeNode | undefined): string | undefined {
  return node?.form === "text" ? node.text : undefined;
}

/** Returns a list's items, treating any other value as a one-item list. */
export function itemsOf(node: ComposeNode | undefined): readonly ComposeNode[] {
  if (node === undefined || node.form === "nothing") return [];
  return node.form === "list" ? node.items : [node];
}

/**
 * Returns a copy of the tree with `change` applied to the nodes at a path. Returning undefined deletes a
 * node. In the path, `*` matches every mapping key and `[]` every item (see {@link itemsOf}).
 */
export function changeAt(
  node: ComposeNode,
  [step, ...rest]: readonly string[],
  change: (node: ComposeNode, key: string) => ComposeNode | undefined,
): ComposeNode {
  const visit = (child: ComposeNode, key: string) =>
    rest.length === 0 ? change(child, key) : changeAt(child, rest, change);
  if (step === "[]")
    return node.form === "list"
      ? { ...node, items: node.items.flatMap((item) => visit(item, "") ?? []) }
      : (visit(node, "") ?? node);
  if (node.form !== "mapping") return node;
  const members = [...node.members].flatMap(([key, member]) => {
    const changed = step === "*" || step === key ? visit(member, key) : member;
    return changed === undefined ? [] : [[key, changed] as const];
  });
  return { ...node, members: new Map(members) };
}

/** Serializes a tree back to an equivalent Compose file. */
export function composeText(root: ComposeNode): string {
  const dataOf = (node: ComposeNode): unknown => {
    if (node.form === "nothing") return null;
    if (node.form === "list") return node.items.map(dataOf);
    if (node.form === "mapping")
      return new Map(Array.from(node.members, ([key, member]) => [key, dataOf(member)]));
    if (node.isQuoted !== true && /^(true|false|0|-?[1-9]\d{0,14})$/.test(node.text))
      return JSON.parse(node.text);
    return node.text.replaceAll("$", "$$$$");
  };
  return stringify(dataOf(root), { lineWidth: 0, compat: "yaml-1.1" }); // Docker's parser would read `no` as false
}
