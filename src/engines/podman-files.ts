import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import type { EngineChanges } from "../api/index.ts";
import type { EngineFolders } from "../cnm/index.ts";

/** How Podman calls weft. Podman 4 does it by CNI, because its netavark may be too old for plugins. Podman 5 has no CNI. */
export type PodmanBackend = "cni" | "netavark";

/** Returns the backend for a version of Podman. */
export function backendOf(version: string): PodmanBackend {
  return Number.parseInt(version, 10) < 5 ? "cni" : "netavark";
}

/** Podman's default folders, from containers.conf(5), and the name of weft's plugin there. `script` is in scripts/package. */
const places = {
  cni: { networks: "etc/cni/net.d", plugin: "lib/cni/weft-cni", script: "weft-cni" },
  netavark: { networks: "etc/containers/networks", plugin: "lib/netavark/weft", script: "weft-netavark" },
} as const;
const settingsFile = "etc/containers/containers.conf.d/weft.conf";

const settings = (
  backend: PodmanBackend,
) => `# Written by \`weft engine add podman\`. \`weft engine rm podman\` removes this file.
[engine]
# weft reserves published ports itself. Podman would reserve them too, and fail.
enable_port_reservation = false
${backend === "cni" ? '[network]\nnetwork_backend = "cni"\n' : ""}`;

/** Returns the folder in which Podman looks for weft's networks. `root` is the root folder of the host's files, here and below. */
export function podmanFolders(backend: PodmanBackend, root: string): EngineFolders {
  return { [backend]: join(root, places[backend].networks) };
}

/** Writes Podman's settings and links weft's plugin, unless that is done. Throws the errors of the file system. */
export function writePodmanFiles(backend: PodmanBackend, root: string): EngineChanges {
  const changes: EngineChanges = { Changes: [], Warnings: [] };
  const { plugin, script } = places[backend];
  const link = join(root, "usr/local", plugin);
  // weft's Debian package has the plugin in /usr.
  if (!existsSync(join(root, "usr", plugin)) && !existsSync(link)) {
    mkdirSync(dirname(link), { recursive: true });
    rmSync(link, { force: true }); // it may lead to an installation that is gone
    symlinkSync(scriptPath(script), link);
    changes.Changes.push(`linked ${link} to ${scriptPath(script)}`);
  }
  const file = join(root, settingsFile);
  if (existsSync(file) && readFileSync(file, "utf8") === settings(backend)) return changes;
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, settings(backend));
  const also = backend === "cni" ? ", and Podman uses CNI" : "";
  changes.Changes.push(`wrote ${file}: weft reserves published ports${also}`);
  const hidden = backend === "cni" ? netavarkNetworks(root) : [];
  if (hidden.length > 0)
    changes.Warnings.push(
      `with CNI, Podman does not know its networks ${hidden.join(", ")}: create them again, or go back by weft engine rm podman`,
    );
  return changes;
}

/** Removes what {@link writePodmanFiles} has written, and says what that was. */
export function removePodmanFiles(root: string): readonly string[] {
  const links = Object.values(places)
    .map(({ plugin, script }) => ({ link: join(root, "usr/local", plugin), script }))
    .filter(({ link, script }) => targetOf(link)?.endsWith(`/scripts/package/${script}`))
    .map(({ link }) => link);
  const files = [...links, join(root, settingsFile)].filter(
    (file) => links.includes(file) || existsSync(file),
  );
  for (const file of files) rmSync(file);
  return files.map((file) => `removed ${file}`);
}

/** Whether Podman still has weft's settings and plugin. */
export function hasPodmanFiles(backend: PodmanBackend, root: string): boolean {
  const hasPlugin = ["usr", "usr/local"].some((prefix) =>
    existsSync(join(root, prefix, places[backend].plugin)),
  );
  return hasPlugin && existsSync(join(root, settingsFile));
}

function scriptPath(script: string): string {
  return join(
    dirname(createRequire(import.meta.url).resolve("weft/package.json")),
    "scripts/package",
    script,
  );
}

function targetOf(link: string): string | undefined {
  try {
    return readlinkSync(link);
  } catch {
    return undefined; // there is no file, or the user has put a program there
  }
}

function netavarkNetworks(root: string): readonly string[] {
  const folder = join(root, places.netavark.networks);
  const files = existsSync(folder) ? readdirSync(folder) : [];
  return files.filter((file) => file.endsWith(".json")).map((file) => file.slice(0, -".json".length));
}
