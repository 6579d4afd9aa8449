// How a later Compose file, or a service with `extends`, changes what came before (compose-spec, 13-merge.md).

import { resolve } from "node:path";
import { splitAtEquals } from "../weft-command.ts";
import { type ComposeNode, changeAt, composeText, itemsOf, memberOf, textOf } from "./compose-node.ts";

/** The keys whose new value replaces the old one, although it is a list. */
const replaced = ["command", "entrypoint", "healthcheck.test", "ipam.config"];
/** The keys whose lists are another way to write a mapping. */
const likeMappings = ["environment", "labels", "deploy.labels", "sysctls", "networks", "depends_on"];
/** The keys that take one text in place of a list. */
const likeLists = ["dns", "dns_search", "env_file", "tmpfs"];

/** Returns `base` with the changes of `later`. `path` has the keys that lead to both. Undefined if `later` removes the value. */
export function merge(
  base: ComposeNode | undefined,
  later: ComposeNode,
  path: readonly string[] = [],
): ComposeNode | undefined {
  if (later.tag === "!reset") return undefined;
  const key = path.slice(2).join("."); // below the name of a service, a network or a volume
  if (base === undefined || later.tag === "!override" || replaced.includes(key))
    return later.form === "mapping" ? mergeMembers(undefined, later, path) : later;
  if (later.form === "nothing") return /^environment\./.test(key) ? later : base; // such a variable takes the shell's value
  if (likeMappings.includes(key)) return mergeMembers(asMapping(base), asMapping(later), path);
  // A host may have several addresses, so its list does not fit into a mapping.
  if (key === "extra_hosts" && base.form !== later.form) return mergeItems(key, asList(base), asList(later));
  if (key === "logging" && hasOtherDriver(base, later)) return later; // the old driver's options would not fit
  if (later.form === "mapping") return mergeMembers(base, later, path);
  if (!likeLists.includes(key) && (base.form !== "list" || later.form !== "list")) return later;
  return mergeItems(key, base, later);
}

/** Returns `base` without the values that `later` marks with `!reset`. */
export function withoutReset(base: ComposeNode, later: ComposeNode | undefined): ComposeNode {
  if (later?.form !== "mapping") return base;
  return changeAt(base, ["*"], (member, key) =>
    memberOf(later, key)?.tag === "!reset" ? undefined : withoutReset(member, memberOf(later, key)),
  );
}

function mergeItems(key: string, base: ComposeNode, later: ComposeNode): ComposeNode {
  if (key === "ports") {
    // One file may publish a number at several addresses, so only the items of the other file are replaced.
    const replaced = new Set(itemsOf(later).map((item) => identityOf(key, item)));
    const kept = itemsOf(base).filter((item) => !replaced.has(identityOf(key, item)));
    return { form: "list", place: later.place, items: [...kept, ...itemsOf(later)] };
  }
  const items = new Map([...itemsOf(base), ...itemsOf(later)].map((item) => [identityOf(key, item), item]));
  return { form: "list", place: later.place, items: [...items.values()] };
}

function mergeMembers(
  base: ComposeNode | undefined,
  later: ComposeNode,
  path: readonly string[],
): ComposeNode {
  if (later.form !== "mapping") return later;
  const members = new Map(base?.form === "mapping" ? base.members : []);
  for (const [key, member] of later.members) {
    const merged = merge(members.get(key), member, [...path, key]);
    if (merged === undefined) members.delete(key);
    else members.set(key, merged);
  }
  return { ...later, members };
}

/** Returns a list of `KEY=VALUE` as a mapping. Another node stays as it is. */
export function asMapping(node: ComposeNode): ComposeNode {
  if (node.form !== "list" || !node.items.every(isPair)) return node;
  const members = node.items.map((item): [string, ComposeNode] => {
    const [key, text] = splitAtEquals(textOf(item) ?? "");
    return [
      key,
      text === undefined
        ? { form: "nothing", place: item.place }
        : { ...item, form: "text", text, isQuoted: true },
    ];
  });
  return { form: "mapping", place: node.place, members: new Map(members) };
}

/** Returns a mapping of texts as a list of `KEY=VALUE`. */
function asList(node: ComposeNode): ComposeNode {
  if (node.form !== "mapping") return node;
  const items = Array.from(node.members, ([key, value]) =>
    value.form === "text" ? { ...value, text: `${key}=${value.text}` } : value,
  );
  return { form: "list", place: node.place, items };
}

/** An item with a mistake stays in its list, where the translation reports it. */
function isPair(item: ComposeNode): boolean {
  return item.form === "text" && (item.text.includes("=") || (item.remarks ?? []).length === 0);
}

function hasOtherDriver(base: ComposeNode, later: ComposeNode): boolean {
  const [before, after] = [base, later].map((logging) => textOf(memberOf(logging, "driver")));
  return before !== undefined && after !== undefined && before !== after;
}

/**
 * Returns what an item of a list shares with the item that it replaces, in whichever form both are written. A place in the container can
 * have only one mount, and a published port only one target.
 */
function identityOf(key: string, item: ComposeNode): string {
  const text = textOf(item);
  const field = (name: string) => textOf(memberOf(item, name));
  if (key === "ports") {
    const [ports = "", protocol = field("protocol") ?? "tcp"] = text?.split(/\/(?=[a-z]+$)/i) ?? []; // a subnet has a slash too
    const [target, published] =
      text === undefined ? [field("target"), field("published")] : ports.split(":").reverse();
    return `${published && published !== "0" ? published : `:${target}`}/${protocol}`;
  }
  if (key === "tmpfs") return resolve("/", text?.split(":")[0] ?? "");
  if (!["volumes", "devices", "secrets", "configs"].includes(key)) return text ?? composeText(item);
  const [source = field("source") ?? "", target = field("target") ?? source] = text?.split(":") ?? [];
  return resolve(key === "secrets" ? "/run/secrets" : "/", target);
}
