// Enforces layering: an import across directories must target a lower layer, go through an index.ts, and be
// allowed by the importer's index.ts. Exits 1 on any violation or import cycle.
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join, normalize, relative } from "node:path";
import { fileURLToPath } from "node:url";

/** Layers, highest first. */
const order = [
  "cli",
  "ui",
  "lab",
  "daemon",
  "explain",
  "discovery",
  "channels",
  "services",
  "secrets",
  "engines",
  "networks",
  "containers",
  "images",
  "volumes",
  "cluster",
  "api",
  "runtime",
  "cnm",
  "drivers",
  "policy",
  "balancer",
  "ports",
  "dns",
  "ipam",
  "plugins",
  "facts",
  "reconciler",
  "kernel",
  "gossip",
  "store",
  "core",
];

const root = join(dirname(fileURLToPath(import.meta.url)), "..", "src");
const breaches = [];
const graph = new Map();

for (const file of sourceFiles(root)) {
  const from = relative(root, file);
  const targets = imports(readFileSync(file, "utf8")).map((target) => normalize(join(dirname(from), target)));
  graph.set(from, targets);
  for (const target of targets) check(from, target);
}
for (const cycle of cycles()) breaches.push(`import cycle: ${cycle.join(" -> ")}`);

for (const breach of breaches) console.error(breach);
if (breaches.length > 0) process.exit(1);
console.log(`${graph.size} files: every import goes down the list of folders, and there is no import cycle`);

function sourceFiles(dir) {
  return readdirSync(dir, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && /\.tsx?$/.test(entry.name))
    .map((entry) => join(entry.parentPath ?? entry.path, entry.name));
}

function imports(text) {
  return [...text.matchAll(/^(?:import|export)\b[^;]*?from\s+"(\.[^"]+)"/gms)].map((match) => match[1]);
}

function check(from, target) {
  const [source] = from.split("/");
  const [destination] = target.split("/");
  if (target.startsWith("..")) return breaches.push(`${from} imports ${target}, which is outside of src/`);
  if (!from.includes("/") || source === destination) return;
  const [a, b] = [order.indexOf(source), order.indexOf(destination)];
  if (a < 0) return breaches.push(`${from}: the folder ${source} has no place in the order`);
  if (b < 0)
    return breaches.push(
      `${from} imports ${destination}: add this folder to the order in scripts/check-imports.mjs`,
    );
  if (b < a) breaches.push(`${from} imports ${target}: an import goes down, never up`);
  if (!target.endsWith("/index.ts")) breaches.push(`${from} imports ${target}, which is not an index.ts`);
  if (!mayImport(source).includes(destination))
    breaches.push(
      `${from} imports ${destination}, which the third line of its folder's index.ts does not name`,
    );
}

/** Returns the allowed imports from a directory's index.ts header (main.ts for cli, which has no index). */
function mayImport(dir) {
  const text = readFileSync(join(root, dir, dir === "cli" ? "main.ts" : "index.ts"), "utf8");
  return /^\/\/ .+\n\/\/ Start with .+\n\/\/ May import: (.+)\.$/m.exec(text)?.[1].split(", ") ?? [];
}

/** Finds import cycles by depth-first search. The graph is too small to need Tarjan's algorithm. */
function cycles() {
  const found = [];
  const done = new Set();
  const path = [];
  const visit = (file) => {
    const at = path.indexOf(file);
    if (at >= 0) return found.push([...path.slice(at), file]);
    if (done.has(file)) return;
    path.push(file);
    for (const target of graph.get(file) ?? []) visit(target);
    path.pop();
    done.add(file);
  };
  for (const file of graph.keys()) visit(file);
  return found;
}
