// Bundles src/ into dist/bundle, which is what weft is installed and published as: few files load much sooner than
// many. Threads and child processes are programs of their own, beside the files that start them.
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { build } from "esbuild";

const outdir = "dist/bundle";
rmSync(outdir, { recursive: true, force: true });

/** The library's entrances (package.json's "exports"). */
const entrances = {
  index: "src/index.ts",
  client: "src/api/client/index.ts",
};
/** Threads and child processes, by the names that `new URL("./NAME.js", import.meta.url)` gives them. */
const programs = {
  "check-program": "src/store/check-program.ts",
  "dns-worker": "src/dns/dns-worker.ts",
  "monitor-worker": "src/kernel/netlink/monitor-worker.ts",
  "node-program": "src/lab/node-program.ts",
  "proxy-worker": "src/ports/proxy-worker.ts",
};
const settings = {
  outdir,
  bundle: true,
  platform: "node",
  target: "node20",
  sourcemap: true,
  // Packages with files of their own beside their code: native modules, and pino's threads. They are the package's
  // "dependencies", with zod, whose types the client's types use. All others are bundled, so users do not install them.
  external: ["koffi", "lmdb", "pino", "prom-client"],
  logLevel: "warning",
  metafile: true,
};
const modules = {
  ...settings,
  format: "esm",
  // CommonJS packages in the bundle call `require`, which an ES module has to make for itself.
  banner: {
    js: 'import { createRequire as requireOf } from "node:module"; const require = requireOf(import.meta.url);',
  },
};

/** Leaves what is loaded by `import()` out of a file. Adds its source to `parts`, by the name of its bundled file. */
const separate = (parts) => ({
  name: "separate-parts",
  setup({ onResolve }) {
    onResolve({ filter: /^\./ }, ({ kind, path, resolveDir }) => {
      if (kind !== "dynamic-import") return undefined;
      const source = resolve(resolveDir, path);
      const name = basename(source) === "index.ts" ? basename(dirname(source)) : basename(source, ".ts");
      parts[name] = source;
      return { path: `./${name}.js`, external: true };
    });
  },
});
/** Writes the version into the command. Node needs 5 ms to find the package's own package.json. */
const fixedVersion = {
  name: "fixed-version",
  setup({ onLoad }) {
    const { version } = JSON.parse(readFileSync("package.json", "utf8"));
    onLoad({ filter: /src\/core\/version\.ts$/ }, () => ({
      contents: `export const weftVersion = ${JSON.stringify(version)};`,
    }));
  },
};
// Node starts CommonJS files 30 ms sooner than ES modules.
const commonjs = {
  ...settings,
  format: "cjs",
  outExtension: { ".js": ".cjs" },
  minifySyntax: true,
  minifyWhitespace: true,
  define: { "import.meta.url": "__filename" }, // enough for createRequire
};
await build({ ...commonjs, entryPoints: { main: "src/cli/main.ts" } });
/** What the command loads only when it needs it. */
const parts = {};
// The command is one file, and the plugins of container engines another one.
const command = await build({
  ...commonjs,
  entryPoints: { program: "src/cli/program.ts", plugins: "src/cli/plugins.ts" },
  plugins: [separate(parts), fixedVersion],
});
// See src/cli/code-cache.ts. Both names have the same length, so the source map stays true.
for (const file of Object.keys(command.metafile.outputs).filter((name) => name.endsWith(".cjs")))
  writeFileSync(file, readFileSync(file, "utf8").replaceAll('import("', 'loadIt("'));
// The client's parts share no files with the daemon's, because these load the native modules, which a client may lack.
const isClients = ([, source]) => ["src/cli", "src/ui"].some((folder) => source.startsWith(resolve(folder)));
const buildParts = (isWanted) =>
  build({
    ...modules,
    entryPoints: Object.fromEntries(Object.entries(parts).filter(isWanted)),
    splitting: true,
  });
const builtParts = [await buildParts(isClients), await buildParts((part) => !isClients(part))];
// Programs do not share files with the library or each other: a shared file also has code that only the others use.
await build({ ...modules, entryPoints: programs });
await build({ ...modules, entryPoints: entrances, splitting: true });

// The page of `weft ui`. It takes a few pure functions from src/core, and esbuild drops the files that need Node.
const page = await build({
  ...settings,
  entryPoints: ["tsx", "css", "html", "svg"].map((extension) => `src/ui/page/page.${extension}`),
  loader: { ".html": "copy", ".svg": "copy" },
  platform: "browser",
  format: "esm",
  target: "es2023",
  external: ["node:*"],
  minify: true,
  sourcemap: false,
});

// The licenses of the bundled packages ask for a copy of their text.
const packages = new Set(
  [command, page, ...builtParts]
    .flatMap(({ metafile }) => Object.keys(metafile.inputs))
    .flatMap((file) => file.match(/^.*node_modules\/(@[^/]+\/)?[^/]+/)?.[0] ?? []),
);
writeFileSync(`${outdir}/licenses.txt`, [...packages].sort().map(licenseOf).join("\n"));

function licenseOf(folder) {
  const { name, version, license } = JSON.parse(readFileSync(`${folder}/package.json`, "utf8"));
  const file = readdirSync(folder).find((entry) => /^licen[cs]e/i.test(entry));
  const text = file === undefined ? "" : `\n${readFileSync(`${folder}/${file}`, "utf8")}`;
  return `${name} ${version}, license: ${license}\n${text}`;
}
