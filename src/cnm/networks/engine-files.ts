import { mkdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { WeftError } from "../../core/index.ts";
import { type HeldHandler, type HeldObject, heldRanks } from "../../reconciler/index.ts";
import type { NetworkRecord } from "../records/records.ts";

/** The folders in which container engines look for networks. weft writes no files into a folder that is not given. */
export interface EngineFolders {
  /** The folder of engines that use CNI. */
  readonly cni?: string | undefined;
  /** The folder of Podman 5, which uses netavark. */
  readonly netavark?: string | undefined;
}

const engineFileType = "engine-file";

interface EngineFile {
  readonly path: string;
  readonly content: object;
}

/** What engines may pass to weft (https://www.cni.dev/docs/conventions/). */
const capabilities = { portMappings: true, aliases: true, ips: true, mac: true, dns: true };

/** Returns the held objects for the files by which container engines know a network. */
export function engineFiles(
  { cni, netavark }: EngineFolders,
  { id, name, created, internal, ipv6 }: NetworkRecord,
): readonly HeldObject[] {
  const files: EngineFile[] = [];
  if (cni !== undefined)
    files.push({
      path: join(cni, `weft-${name}.conflist`),
      content: { cniVersion: "1.0.0", name, plugins: [{ type: "weft-cni", capabilities }] },
    });
  if (netavark !== undefined)
    files.push({
      path: join(netavark, `${name}.json`), // Podman refuses any other file name
      content: {
        name,
        id,
        driver: "weft",
        created: new Date(created).toISOString(),
        ipv6_enabled: ipv6,
        internal,
        dns_enabled: false, // weft has its own resolver
        ipam_options: { driver: "none" }, // else Podman chooses addresses, on each host alone
      },
    });
  return files.map((spec) => ({ kind: "held", type: engineFileType, id: spec.path, spec, within: [] }));
}

/** Writes the files, and removes them with their networks and when the controller closes. */
export const engineFileHandler: HeldHandler = {
  type: engineFileType,
  rank: heldRanks.name,
  acquire: async ({ spec }) => {
    const { path, content } = spec as EngineFile; // only engineFiles makes this type
    if (await isForeign(path))
      throw new WeftError(
        "FILE_EXISTS",
        `${path} describes a network of another driver: choose another name, or remove that network first`,
      );
    await mkdir(join(path, ".."), { recursive: true });
    // Engines read the folder at any time, but only files that end in .conflist or .json.
    await writeFile(`${path}.new`, `${JSON.stringify(content, null, 2)}\n`);
    await rename(`${path}.new`, path);
  },
  release: async ({ spec }) => {
    const { path } = spec as EngineFile; // only engineFiles makes this type
    if (!(await isForeign(path))) await rm(path, { force: true });
  },
};

/** Returns true if a file exists that is about a network of another driver than weft. */
async function isForeign(path: string): Promise<boolean> {
  const text = await readFile(path, "utf8").catch(() => undefined); // missing; other errors recur at the write
  return text !== undefined && !/: *"weft(-cni)?"/.test(text);
}
