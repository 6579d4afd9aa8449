// A module is a directory whose index.ts starts with a "May import" list. Other modules use it only through
// an index.ts. Imports also follow the layer order, both between modules and inside the large ones.
import { basename, dirname, join } from "node:path";

/**
 * Returns one message per violated rule.
 * @param sources A map from each file's path, such as `src/core/ids.ts`, to its contents.
 * @param layers A map from a directory to its entries, highest layer first.
 */
export function findViolations(sources, layers) {
  const modules = readModules(sources);
  const graph = new Map([...sources].map(([file, text]) => [file, readImports(file, text)]));
  const violations = [...graph].flatMap(([file, imports]) =>
    imports.flatMap((imported) => {
      const reason = checkImport(file, imported, modules, layers);
      return reason === undefined ? [] : [`${file} imports ${imported.target}: ${reason}`];
    }),
  );
  return [...violations, ...findCycles(graph).map((cycle) => `import cycle: ${cycle.join(" -> ")}`)];
}

function checkImport(file, { target, isTypeOnly }, modules, layers) {
  if (!target.startsWith("src/")) return "it is outside src/";
  const [from, to] = [moduleOf(file, modules), moduleOf(target, modules)];
  // Within a module, type-only imports and the module's index.ts are exempt from the layer order.
  if (from === to && (isTypeOnly || file === `${from}/index.ts`)) return undefined;
  const wrongOrder = checkOrder(file, target, layers);
  if (wrongOrder !== undefined || from === to) return wrongOrder;
  if (basename(target) !== "index.ts") return "import another module through an index.ts";
  if (file !== "src/index.ts" && !modules.get(from)?.includes(to))
    return `${to} is not in the "May import" list of ${from}`;
  return undefined;
}

/** Returns an error message if `file` imports from a higher layer of their common parent directory. */
function checkOrder(file, target, layers) {
  const paths = [file.split("/"), target.split("/")];
  const depth = paths[0].findIndex((name, at) => name !== paths[1][at]);
  const directory = paths[0].slice(0, depth).join("/");
  const order = layers[directory];
  if (order === undefined) return undefined;
  const [from, to] = paths.map((path) => (depth === path.length - 1 ? "." : path[depth]));
  const unlisted = [from, to].find((layer) => !order.includes(layer));
  if (unlisted !== undefined) return `add ${directory}/${unlisted} to scripts/layers.mjs`;
  return order.indexOf(to) < order.indexOf(from) ? `"${to}" is above "${from}" in ${directory}` : undefined;
}

/** Maps each module's directory to the modules it may import. The list can span several comment lines. */
function readModules(sources) {
  const modules = new Map();
  for (const [file, text] of sources) {
    const list = /^\/\/ May import: ([^.]+)\./m.exec(text)?.[1];
    if (list !== undefined)
      modules.set(
        dirname(file),
        list.split(/,\s+(?:\/\/ )?/).map((name) => `src/${name}`),
      );
  }
  return modules;
}

function moduleOf(path, modules) {
  return path === "src" || modules.has(path) ? path : moduleOf(dirname(path), modules);
}

function readImports(file, text) {
  const statements = text.matchAll(/^(?:import|export)( type)?\s[\w\s{},*$]*?from\s+"(\.[^"]+)"/gm);
  return [...statements].map(([, type, path]) => ({
    target: join(dirname(file), path),
    isTypeOnly: type !== undefined,
  }));
}

function findCycles(graph) {
  const cycles = [];
  const visited = new Set();
  const visit = (file, path) => {
    if (path.includes(file)) cycles.push([...path.slice(path.indexOf(file)), file]);
    if (visited.has(file)) return;
    visited.add(file);
    for (const { target } of graph.get(file) ?? []) visit(target, [...path, file]);
  };
  for (const file of graph.keys()) visit(file, []);
  return cycles;
}
