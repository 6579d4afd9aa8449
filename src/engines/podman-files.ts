import {
  existsSync,
  mkdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import type { EngineChanges } from "../api/index.ts";
import { listDir, tryRead } from "../core/index.ts";
import type { EngineDirs } from "../network/cnm/index.ts";

/** Podman 4 uses CNI because its netavark may predate plugin support. Podman 5 dropped CNI. */
export type PodmanBackend = "cni" | "netavark";

export function backendOf(version: string): PodmanBackend {
  return Number.parseInt(version, 10) < 5 ? "cni" : "netavark";
}

/** Podman's default network and plugin paths (containers.conf(5)). `script` is in packaging/plugins. */
const paths = {
  cni: { networks: "etc/cni/net.d", plugin: "lib/cni/weft-cni", script: "weft-cni" },
  netavark: { networks: "etc/containers/networks", plugin: "lib/netavark/weft", script: "weft-netavark" },
} as const;
const settingsFile = "etc/containers/containers.conf.d/weft.conf";

const cniBackend = '[network]\nnetwork_backend = "cni"\n';

const settings = (
  backend: PodmanBackend,
) => `# Written by \`weft engine add podman\`. \`weft engine rm podman\` removes this file.
[engine]
# weft reserves published ports itself. Podman would reserve them too, and fail.
enable_port_reservation = false
${backend === "cni" ? cniBackend : ""}`;

/** Returns Podman's network config directory. In this file, `root` is the host filesystem root. */
export function podmanDirs(backend: PodmanBackend, root: string): EngineDirs {
  return { [backend]: join(root, paths[backend].networks) };
}

/** Writes Podman's config and symlinks weft's plugin, and returns what changed. Throws filesystem errors. */
export function writePodmanFiles(backend: PodmanBackend, root: string): string[] {
  const changes: string[] = [];
  const { plugin, script } = paths[backend];
  const link = join(root, "usr/local", plugin);
  // weft's Debian package installs the plugin under /usr.
  if (!existsSync(join(root, "usr", plugin)) && !existsSync(link)) {
    mkdirSync(dirname(link), { recursive: true });
    rmSync(link, { force: true }); // it may be a dangling symlink
    symlinkSync(scriptPath(script), link);
    changes.push(`linked ${link} to ${scriptPath(script)}`);
  }
  const file = join(root, settingsFile);
  if (existsSync(file) && readFileSync(file, "utf8") === settings(backend)) return changes;
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, settings(backend));
  const also = backend === "cni" ? " and switch Podman to CNI" : "";
  changes.push(`wrote ${file} to let weft reserve published ports${also}`);
  return changes;
}

/** Returns the user's networks that Podman would stop seeing after {@link writePodmanFiles}. */
export function networksHiddenBy(backend: PodmanBackend, root: string): readonly string[] {
  return backend === "cni" && !existsSync(join(root, settingsFile)) ? netavarkNetworks(root) : [];
}

/** Undoes {@link writePodmanFiles}, but leaves Podman on CNI if switching back would hide the user's networks. */
export function removePodmanFiles(backend: PodmanBackend, root: string): EngineChanges {
  const links = Object.values(paths)
    .map(({ plugin, script }) => ({ link: join(root, "usr/local", plugin), script }))
    .filter(({ link, script }) => targetOf(link)?.endsWith(`/packaging/plugins/${script}`))
    .map(({ link }) => link);
  const file = join(root, settingsFile);
  const inUse = backend === "cni" && existsSync(file) ? cniNetworks(root) : [];
  const files = existsSync(file) && inUse.length === 0 ? [...links, file] : links;
  for (const one of files) rmSync(one);
  const Changes = files.map((one) => `removed ${one}`);
  if (inUse.length === 0) return { Changes, Warnings: [] };
  writeFileSync(file, `# Left by weft for the networks in /${paths.cni.networks}.\n${cniBackend}`);
  const warning = `${file} keeps Podman on the CNI backend, which its networks (${inUse.join(", ")}) need. Delete the file when you no longer use them, and before you upgrade to Podman 5`;
  return { Changes, Warnings: [warning] };
}

/** Whether weft's Podman config and plugin are still installed. */
export function hasPodmanFiles(backend: PodmanBackend, root: string): boolean {
  const hasPlugin = ["usr", "usr/local"].some((prefix) =>
    existsSync(join(root, prefix, paths[backend].plugin)),
  );
  return hasPlugin && existsSync(join(root, settingsFile));
}

function scriptPath(script: string): string {
  return join(
    dirname(createRequire(import.meta.url).resolve("weft/package.json")),
    "packaging/plugins",
    script,
  );
}

function targetOf(link: string): string | undefined {
  return tryRead(() => readlinkSync(link)); // missing, or not a symlink
}

function netavarkNetworks(root: string): readonly string[] {
  const dir = join(root, paths.netavark.networks);
  const files = listDir(dir);
  return files.filter((file) => file.endsWith(".json")).map((file) => file.slice(0, -".json".length));
}

/** Returns the CNI networks other than weft's and the default one that Podman's package installs. */
function cniNetworks(root: string): readonly string[] {
  return listDir(join(root, paths.cni.networks)).flatMap(
    (file) => /^(?!weft-|87-podman)(.+)\.conflist$/.exec(file)?.[1] ?? [],
  );
}
