// Bundles src/ into dist/bundle, the published form of weft, because a few large files load much faster than
// many small ones. Workers and child processes get separate bundles in the same directory.
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";

const outdir = "dist/bundle";
rmSync(outdir, { recursive: true, force: true });

/** Library entry points ("exports" in package.json). */
const libraryEntries = {
  index: "src/index.ts",
  client: "src/api/client/public.ts",
};
/** Workers and child processes, keyed by the NAME in `new URL("./NAME.ts", import.meta.url)`. */
const programs = {
  "check-program": "src/core/store/check-program.ts",
  "dns-worker": "src/network/dns/dns-worker.ts",
  "guard-program": "src/containers/runtime/guard-program.ts",
  "monitor-worker": "src/linux/kernel/netlink/monitor-worker.ts",
  "node-program": "src/cli/lab/node-program.ts",
  "proxy-worker": "src/network/ports/proxy-worker.ts",
};
/** Passes each source file through the given functions before esbuild reads it. */
const edit = (...edits) => ({
  name: "edit-sources",
  setup({ onLoad }) {
    onLoad({ filter: /\.ts$/ }, ({ path }) => ({
      contents: edits.reduce((text, change) => change(text), readFileSync(path, "utf8")),
      loader: "ts",
    }));
  },
});
/** Points the URLs of workers and child processes at their bundles. */
const bundledPrograms = (text) =>
  text.replaceAll(/new URL\(\s*"\.\/([\w-]+)\.ts"/g, (_, name) => {
    if (!Object.hasOwn(programs, name)) throw new Error(`add ${name} to the programs in scripts/bundle.mjs`);
    return `new URL("./${name}.js"`;
  });
/** Lets esbuild drop the unused parts of zod, such as its translations, which `import { z }` would keep. */
const smallZod = (text) => text.replace(/^import \{ (type \w+, )?z \}/m, "import * as z");
const settings = {
  outdir,
  bundle: true,
  platform: "node",
  target: "node26",
  sourcemap: true,
  // These packages can't be bundled because they load native modules. The other runtime dependencies in
  // package.json are there for the type declarations.
  external: ["koffi", "lmdb"],
  plugins: [edit(bundledPrograms)],
  logLevel: "warning",
  metafile: true,
};
const modules = {
  ...settings,
  format: "esm",
  // Bundled CommonJS packages call `require`, which ES modules don't provide.
  banner: {
    js: 'import { createRequire as requireOf } from "node:module"; const require = requireOf(import.meta.url);',
  },
};

/** Marks dynamic imports as external and records their sources in `parts`, keyed by output name. */
const separate = (parts) => ({
  name: "separate-parts",
  setup({ onResolve }) {
    onResolve({ filter: /^\./ }, ({ kind, path, resolveDir }) => {
      if (kind !== "dynamic-import") return undefined;
      const source = resolve(resolveDir, path);
      const name = basename(source) === "index.ts" ? basename(dirname(source)) : basename(source, ".ts");
      if (name !== "daemon") parts[name] = source; // the daemon has its own settings
      return { path: `./${name}.cjs`, external: true };
    });
  },
});
/** Inlines the version into the CLI, saving the 5 ms that Node takes to locate package.json. */
const fixedVersion = {
  name: "fixed-version",
  setup({ onLoad }) {
    const { version } = JSON.parse(readFileSync("package.json", "utf8"));
    onLoad({ filter: /src\/core\/version\.ts$/ }, () => ({
      contents: `export const weftVersion = ${JSON.stringify(version)};`,
    }));
  },
};
// Node starts CommonJS files 30 ms faster than ES modules, and src/cli/code-cache.ts can load only these.
const commonjs = {
  ...settings,
  format: "cjs",
  outExtension: { ".js": ".cjs" },
  minifySyntax: true,
  minifyWhitespace: true,
  supported: { "dynamic-import": false }, // import() in a vm.Script is still experimental
  define: { "import.meta.url": "__filename" }, // enough for createRequire
};
/** For the bundles that are loaded on demand, which locate other files by URL. */
const onDemand = {
  ...commonjs,
  plugins: [edit(bundledPrograms, smallZod)],
  legalComments: "none", // see licenses.txt
  banner: { js: '"use strict"; const bundleUrl = require("node:url").pathToFileURL(__filename).href;' },
  define: { "import.meta.url": "bundleUrl" },
};
await build({ ...commonjs, entryPoints: { main: "src/cli/main.ts" } });
/** Modules that the CLI loads lazily. */
const parts = {};
// One bundle for the CLI and one for the container engine plugins.
const command = await build({
  ...commonjs,
  entryPoints: { program: "src/cli/program.ts", plugins: "src/cli/plugins.ts" },
  plugins: [separate(parts), fixedVersion, ...settings.plugins],
});
// Each part has its own copy of the code that it needs, so that it never builds another part's schemas or loads
// native modules that a client may not have.
const builtParts = await build({
  ...onDemand,
  entryPoints: parts,
  plugins: [fixedVersion, ...onDemand.plugins],
});
const daemon = await build({
  ...onDemand,
  entryPoints: { daemon: "src/daemon/index.ts" },
  // Stack traces keep their function names, and point to lines that are short enough to read.
  minifySyntax: false,
  lineLimit: 120,
});
// No code splitting for workers and child processes: shared chunks would make them load unused code.
const workers = await build({ ...modules, entryPoints: programs });
const library = await build({ ...modules, entryPoints: libraryEntries, splitting: true });

// The `weft ui` page. It imports a few pure functions from src/core; esbuild drops the Node-only files.
const page = await build({
  ...settings,
  entryPoints: ["tsx", "css", "html", "svg"].map((extension) => `src/cli/ui/page/page.${extension}`),
  loader: { ".html": "copy", ".svg": "copy" },
  platform: "browser",
  format: "esm",
  target: "es2023",
  external: ["node:*"],
  minify: true,
  sourcemap: false,
});

// `weft node add` sends the installer to Linux hosts, even from a Windows checkout with CRLF line endings.
const installer = readFileSync("install.sh", "utf8").replaceAll("\r\n", "\n");
writeFileSync(`${outdir}/install.sh`, installer, { mode: 0o755 });

// This program runs before an upgrade, on the Node and koffi of the release that is installed.
const portCheck = await build({
  ...commonjs,
  entryPoints: ["src/daemon/check-ports-program.ts"],
  target: "node24",
  write: false,
  sourcemap: false,
  minifyIdentifiers: true,
  plugins: [fixedVersion, edit(bundledPrograms, smallZod)],
  define: { "import.meta.url": '"file:///usr/lib/weft/dist/bundle/main.cjs"' },
  banner: {
    js: `for (const { prototype } of [Map, WeakMap])
      prototype.getOrInsertComputed ??= function (key, compute) {
        return (this.has(key) ? this : this.set(key, compute(key))).get(key);
      };`,
  },
});
const embedded = gzipSync(portCheck.outputFiles[0].contents).toString("base64").replaceAll(/.{76}/g, "$&\n");
const portScript = readFileSync("packaging/check-ports.sh", "utf8").replaceAll("\r\n", "\n");
writeFileSync(`${outdir}/check-ports.sh`, portScript.replace("@program@", embedded), { mode: 0o755 });

// The licenses of the bundled packages require us to ship their text. The SBOM uses this list too.
const packages = new Set(
  [command, daemon, workers, library, page, builtParts]
    .flatMap(({ metafile }) => Object.keys(metafile.inputs))
    .flatMap((file) => file.match(/^.*node_modules\/(@[^/]+\/)?[^/]+/)?.[0] ?? []),
);
// Some packages, such as tar, are published with their dependencies inlined, where esbuild can't see them.
for (const dir of packages) {
  const { dependencies = {} } = JSON.parse(readFileSync(`${dir}/package.json`, "utf8"));
  for (const name of Object.keys(dependencies))
    packages.add(
      existsSync(`${dir}/node_modules/${name}`) ? `${dir}/node_modules/${name}` : `node_modules/${name}`,
    );
}
writeFileSync(`${outdir}/licenses.txt`, [...packages].sort().map(licenseOf).join("\n"));

function licenseOf(dir) {
  const { name, version, license } = JSON.parse(readFileSync(`${dir}/package.json`, "utf8"));
  const file = readdirSync(dir).find((entry) => /^licen[cs]e/i.test(entry));
  const text = file === undefined ? "" : `\n${readFileSync(`${dir}/${file}`, "utf8")}`;
  return `${name} ${version}, license: ${license}\n${text}`;
}
