// Builds packages that bundle Node.js, so hosts need neither Node nor npm:
//  npm run package                          build dist/package/weft_VERSION_ARCH.deb, a matching .tar.gz,
//                                           a license list and SHA256SUMS
//  npm run package -- amd64                 build for one architecture
//  npm run package -- --node FILE arm64     bundle this binary from an official Node.js release
//  npm run package -- --fast                use little or no compression, for tests
//  npm run package -- --format deb          build only this format: deb, tar or npm
//  npm run package -- --pin-node            pin the latest Node build in packaging/node.json
//
// Node comes from conda-forge, whose build runs on glibc 2.28 or later. Debian 12's Node is too old, and the
// npm packages that ship Node are unofficial. If no Node is pinned for an architecture, its package depends
// on the distribution's Node instead.
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  chmodSync,
  cpSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { parseArgs } from "node:util";

/** Maps Debian architecture names to their npm and conda equivalents. */
const architectures = {
  amd64: { cpu: "x64", platform: "linux-64" },
  arm64: { cpu: "arm64", platform: "linux-aarch64" },
};
/** An LTS release line. */
const nodeLine = "nodejs=26";
const pinsFile = "packaging/node.json";
/** Install directory, relative to the filesystem root. */
const home = "usr/lib/weft";

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    node: { type: "string" },
    format: { type: "string", multiple: true, default: ["deb", "tar", "npm"] },
    fast: { type: "boolean", default: false },
    "pin-node": { type: "boolean", default: false },
    output: { type: "string", default: "dist/package" },
  },
});
if (options.node !== undefined && positionals.length !== 1)
  throw new Error("--node requires exactly one architecture, matching the binary: amd64 or arm64");
process.umask(0o022);
const { version, description, engines } = readJson("package.json");
if (options["pin-node"]) pinNode();
else {
  for (const name of positionals.length > 0 ? positionals : Object.keys(architectures)) buildPackage(name);
  if (options.format.includes("npm"))
    run("npm", ["pack", "--ignore-scripts", "--silent", "--pack-destination", options.output]);
  if (existsSync("install.sh")) copy("install.sh", join(options.output, "install.sh"));
  writeChecksums();
}

function buildPackage(architecture) {
  const { cpu, platform } = architectures[architecture];
  const root = join(options.output, architecture);
  const deb = join(options.output, `weft_${version}_${architecture}.deb`);
  rmSync(root, { recursive: true, force: true });
  const pins = readJson(pinsFile)[platform];
  const nodeDir = join(root, home, "node");
  console.error(`${architecture}: adding Node`);
  const nodeLicenses = addNode(platform, pins, nodeDir);
  console.error(`${architecture}: adding weft`);
  addWeft(root, cpu);
  const licenses = [...nodeLicenses, ...npmLicenses(root)].sort();
  write(
    join(options.output, `weft-${version}-linux-${architecture}.licenses.txt`),
    `${licenses.join("\n")}\n`,
  );
  addDocsAndConfig(root);
  addManifest(root);
  addControl(root, architecture);
  setModes(root);
  if (options.format.includes("deb"))
    run("dpkg-deb", ["--root-owner-group", options.fast ? "-Znone" : "-Zxz", "--build", root, deb]);
  if (options.format.includes("tar")) {
    const archive = join(options.output, `weft-${version}-linux-${architecture}.tar.gz`);
    const gzip = options.fast ? "gzip -1" : "gzip";
    run("tar", ["--owner=0", "--group=0", "-I", gzip, "-cf", archive, "-C", root, "./etc", "./usr"]);
  }
}

/** Lists what the package installs under /usr. A directory that weft owns stands for its contents. */
function addManifest(root) {
  const owned = [`/${home}`, "/usr/share/doc/weft"];
  const list = (path) =>
    owned.includes(path) || !lstatSync(join(root, path)).isDirectory()
      ? [path]
      : readdirSync(join(root, path)).flatMap((name) => list(join(path, name)));
  write(join(root, home, "files"), `${list("/usr").join("\n")}\n`);
}

/** Adds Node.js to the package, from `--node` or conda-forge. Returns lines for the license list. */
function addNode(platform, pins, target) {
  if (options.node !== undefined) {
    copy(options.node, join(target, "bin/node"));
    return ["nodejs, license: MIT, and those in the file LICENSE of its release"];
  }
  if (pins === undefined) {
    console.error(
      `warning: no Node build is pinned for ${platform}, so the package will depend on system Node ${engines.node}, which Debian 12 does not provide. Use --pin-node or --node`,
    );
    return [];
  }
  const dir = join(options.output, "node");
  const packages = installFromConda(platform, Object.keys(pins), dir);
  for (const { spec, sha256, licenses } of packages) {
    if (pins[spec] !== sha256)
      throw new Error(`checksum mismatch for ${spec}: got ${sha256}, expected ${pins[spec]}`);
    if (existsSync(licenses)) copy(licenses, join(target, "licenses", spec));
  }
  const libraries = readdirSync(join(dir, "lib")).filter((file) => file.includes(".so."));
  for (const file of ["bin/node", ...libraries.map((library) => `lib/${library}`)])
    copy(join(dir, file), join(target, file));
  rmSync(dir, { recursive: true });
  return packages.map(({ name, version, license }) => `${name} ${version}, license: ${license}`);
}

/** Returns one license line each for weft, its bundled packages and its external dependencies. */
function npmLicenses(root) {
  const dir = join(root, home);
  const bundled = readFileSync(join(dir, "dist/bundle/licenses.txt"), "utf8").match(
    /^\S+ \S+, license: .+$/gm,
  );
  const external = readdirSync(dir, { recursive: true })
    .filter((file) => /^(.*node_modules\/(@[^/]+\/)?[^/]+\/)?package\.json$/.test(file))
    .map((file) => readJson(join(dir, file)))
    .map(({ name, version, license }) => `${name} ${version}, license: ${license}`);
  return new Set([...bundled, ...external]);
}

/** Writes SHA256SUMS for the artifacts in the output directory, for `sha256sum --check`. */
function writeChecksums() {
  const lineOf = (file) => {
    const sum = createHash("sha256").update(readFileSync(join(options.output, file)));
    return `${sum.digest("hex")}  ${file}\n`;
  };
  const files = readdirSync(options.output).filter((file) => /^(weft[-_]|install\.sh$)/.test(file));
  write(join(options.output, "SHA256SUMS"), files.sort().map(lineOf).join(""));
}

function pinNode() {
  const dir = join(options.output, "node");
  const pins = readJson(pinsFile);
  for (const { platform } of Object.values(architectures)) {
    try {
      const packages = installFromConda(platform, [nodeLine], dir);
      pins[platform] = Object.fromEntries(packages.map(({ spec, sha256 }) => [spec, sha256]));
    } catch (error) {
      console.error(`cannot pin ${nodeLine} for ${platform}: ${error.message}`);
    }
  }
  rmSync(dir, { recursive: true, force: true });
  writeFileSync(pinsFile, `${JSON.stringify(pins, undefined, 2)}\n`);
}

/** Recreates `dir` as a conda-forge environment. Returns the installed packages. */
function installFromConda(platform, specs, dir) {
  rmSync(dir, { recursive: true, force: true });
  if (spawnSync("micromamba", ["--version"]).error !== undefined) {
    console.error(
      "micromamba is required to download Node. Install it, or pass an official Node binary with --node FILE",
    );
    process.exit(1);
  }
  const prefixArgs = ["--prefix", dir, "--relocate-prefix", `/${home}/node`, "--platform", platform];
  run("micromamba", ["create", "--yes", "--quiet", "--channel", "conda-forge", ...prefixArgs, ...specs]);
  const records = join(dir, "conda-meta");
  return readdirSync(records)
    .filter((file) => file.endsWith(".json"))
    .map((file) => readJson(join(records, file)))
    .map((record) => ({
      spec: `${record.name}=${record.version}=${record.build}`,
      name: record.name,
      version: record.version,
      license: record.license,
      sha256: record.sha256,
      licenses: join(record.extracted_package_dir, "info/licenses"),
    }));
}

/** Regenerates the V8 code caches with the bundled Node, since each build of Node needs its own. */
function replaceCodeCaches(dir) {
  const bundle = join(dir, "dist/bundle");
  for (const name of readdirSync(bundle)) if (name.endsWith(".cache")) rmSync(join(bundle, name));
  run(join(dir, "node/bin/node"), ["scripts/write-code-caches.mjs", bundle]);
}

/** Adds the bundle and its external dependencies. */
function addWeft(root, cpu) {
  const dir = join(root, home);
  copy("dist/bundle", join(dir, "dist/bundle"));
  for (const file of ["package.json", "package-lock.json"]) copy(file, join(dir, file));
  const target = ["--os=linux", `--cpu=${cpu}`, "--libc=glibc"];
  run("npm", [
    "ci",
    "--silent",
    "--prefix",
    dir,
    "--omit=dev",
    "--ignore-scripts",
    "--prefer-offline",
    ...target,
  ]);
  // zod is already bundled. Only the npm package's type declarations need a separate copy.
  for (const file of ["package-lock.json", "node_modules/zod"]) rmSync(join(dir, file), { recursive: true });

  const program = join(dir, "dist/bundle/main.cjs");
  const node = existsSync(join(dir, "node")) ? `/${home}/node/bin/node` : "/usr/bin/node";
  writeFileSync(program, readFileSync(program, "utf8").replace(/^#!.*/, `#!${node} --`));
  chmodSync(program, 0o755);
  if (cpu === process.arch && existsSync(join(dir, "node"))) replaceCodeCaches(dir);
  mkdirSync(join(root, "usr/bin"), { recursive: true });
  symlinkSync("../lib/weft/dist/bundle/main.cjs", join(root, "usr/bin/weft"));
  copy("packaging/plugins/weft-cni", join(root, "usr/lib/cni/weft-cni"));
  copy("packaging/plugins/weft-netavark", join(root, "usr/lib/netavark/weft")); // named after the driver
}

function addDocsAndConfig(root) {
  const share = join(root, "usr/share");
  for (const unit of ["weft.service", "weft-docker.socket"])
    copy(`packaging/systemd/${unit}`, join(root, "usr/lib/systemd/system", unit));
  copy("packaging/debian/default", join(root, "etc/default/weft"));
  // Keep the repository layout so that relative links in the docs work.
  for (const file of [
    "docs",
    "examples/shop",
    "examples/database",
    "examples/front-door",
    "examples/monitoring",
    "packaging/systemd",
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
    "LICENSE",
  ])
    copy(file, join(share, "doc/weft", file));
  copy("LICENSE", join(share, "doc/weft/copyright"));
  const completions = {
    bash: "bash-completion/completions/weft",
    zsh: "zsh/vendor-completions/_weft",
    fish: "fish/vendor_completions.d/weft.fish",
  };
  for (const [shell, file] of Object.entries(completions)) {
    const { stdout } = run(process.execPath, ["dist/bundle/main.cjs", "completion", shell], "pipe");
    write(join(share, file), stdout);
  }
  write(join(share, "man/man1/weft.1"), manual());
}

/** Builds the man page from the command help in docs/reference/cli.md. */
function manual() {
  const helps = readFileSync("docs/reference/cli.md", "utf8").matchAll(
    /^### (weft [^\n]+)\n\n```text\n(.*?)```$/gms,
  );
  const verbatim = (text) =>
    text
      .replaceAll("\\", "\\e")
      .replaceAll("-", "\\-")
      .replaceAll(/^(?=[.'])/gm, "\\&");
  const sections = [...helps].map(([, command, help]) => `.SH ${command}\n.nf\n${verbatim(help)}.fi\n`);
  return `.TH WEFT 1 "" "weft ${version}"\n.SH NAME\nweft \\- ${description}\n${sections.join("")}`;
}

function addControl(root, architecture) {
  const { stdout } = run("du", ["--summarize", "--block-size=1K", root], "pipe");
  const needsNode = !existsSync(join(root, home, "node"));
  const node = `nodejs (${engines.node.replace(">=", ">= ")})`;
  const control = {
    Package: "weft",
    Version: version,
    Architecture: architecture,
    Maintainer: "The maintainers of weft",
    "Installed-Size": Number.parseInt(stdout, 10),
    Depends: ["libc6 (>= 2.28)", "runc | crun", "conmon", ...(needsNode ? [node] : [])].join(", "),
    Recommends: "skopeo, tini",
    Suggests: "etcd-server",
    Section: "net",
    Priority: "optional",
    Description: description,
  };
  const fields = Object.entries(control).map(([name, value]) => `${name}: ${value}\n`);
  write(join(root, "DEBIAN/control"), fields.join(""));
  write(join(root, "DEBIAN/conffiles"), "/etc/default/weft\n");
  for (const script of ["postinst", "prerm", "postrm"])
    copy(`packaging/debian/${script}`, join(root, "DEBIAN", script));
}

/**
 * Normalizes modes to 0755 or 0644. Copied files keep their source modes and new directories inherit the
 * setgid bit, so the result would otherwise depend on the build machine.
 */
function setModes(path) {
  const stats = lstatSync(path);
  if (stats.isSymbolicLink()) return;
  chmodSync(path, stats.isDirectory() || (stats.mode & 0o100) !== 0 ? 0o755 : 0o644);
  if (stats.isDirectory()) for (const name of readdirSync(path)) setModes(join(path, name));
}

function copy(from, to) {
  const filter = (file) => !file.endsWith(".map");
  cpSync(from, to, { recursive: true, verbatimSymlinks: true, filter });
}

function write(file, text) {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
}

function readJson(file) {
  return JSON.parse(readFileSync(file, "utf8"));
}

function run(program, args, stdout = "inherit") {
  const result = spawnSync(program, args, { encoding: "utf8", stdio: ["ignore", stdout, "inherit"] });
  if (result.error !== undefined) throw result.error;
  if (result.status !== 0) throw new Error(`${program} exited with code ${result.status}`);
  return result;
}
