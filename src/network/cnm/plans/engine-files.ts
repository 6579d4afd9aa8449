import { mkdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { WeftError } from "../../../core/index.ts";
import { type ResourceHandler, type ResourceObject, resourceRanks } from "../../../linux/reconciler/index.ts";
import type { NetworkRecord } from "../records/records.ts";

/** Directories where container engines look for network configs. Unset ones are skipped. */
export interface EngineDirs {
  /** The CNI config directory. */
  readonly cni?: string | undefined;
  /** The netavark config directory, used by Podman 5. */
  readonly netavark?: string | undefined;
}

const engineFileType = "engine-file";

interface EngineFile {
  readonly path: string;
  readonly content: object;
}

/** The CNI capabilities that weft supports (https://www.cni.dev/docs/conventions/). */
const capabilities = { portMappings: true, aliases: true, ips: true, mac: true, dns: true };

/** Returns the CNI and netavark config files that make a network visible to container engines. */
export function engineFiles(
  { cni, netavark }: EngineDirs,
  { id, name, created, internal, ipv6 }: NetworkRecord,
): readonly ResourceObject[] {
  const files: EngineFile[] = [];
  if (cni !== undefined)
    files.push({
      path: join(cni, `weft-${name}.conflist`),
      content: { cniVersion: "1.0.0", name, plugins: [{ type: "weft-cni", capabilities }] },
    });
  if (netavark !== undefined)
    files.push({
      path: join(netavark, `${name}.json`), // Podman requires this file name
      content: {
        name,
        id,
        driver: "weft",
        created: new Date(created).toISOString(),
        ipv6_enabled: ipv6,
        internal,
        dns_enabled: false, // weft has its own resolver
        ipam_options: { driver: "none" }, // or Podman would allocate addresses per host
      },
    });
  return files.map((spec) => ({ kind: "resource", type: engineFileType, id: spec.path, spec, within: [] }));
}

/** Writes engine config files, and removes them on network deletion or controller shutdown. */
export const engineFileHandler: ResourceHandler = {
  type: engineFileType,
  rank: resourceRanks.name,
  acquire: async ({ spec }) => {
    const { path, content } = spec as EngineFile; // always built by engineFiles
    if (await isForeign(path))
      throw new WeftError(
        "FILE_EXISTS",
        `${path} already defines a network with a different driver. Choose another name, or remove that network first`,
      );
    await mkdir(join(path, ".."), { recursive: true });
    // Write to a temporary name that engines ignore, then rename, so they never see a partial file.
    await writeFile(`${path}.new`, `${JSON.stringify(content, null, 2)}\n`);
    await rename(`${path}.new`, path);
  },
  release: async ({ spec }) => {
    const { path } = spec as EngineFile; // always built by engineFiles
    if (!(await isForeign(path))) await rm(path, { force: true });
  },
};

/** Whether the file exists and defines a network for a driver other than weft. */
async function isForeign(path: string): Promise<boolean> {
  const text = await readFile(path, "utf8").catch(() => undefined); // missing; other errors surface on write
  return text !== undefined && !/: *"weft(-cni)?"/.test(text);
}
