import { join } from "node:path";
import type { ResourceObject } from "../../../linux/reconciler/index.ts";
import type { NetworkRecord } from "../records/records.ts";

/** Directories where container engines look for network configs. Unset ones are skipped. */
export interface EngineDirs {
  /** The CNI config directory. */
  readonly cni?: string | undefined;
  /** The netavark config directory, used by Podman 5. */
  readonly netavark?: string | undefined;
}

/** The reconciler's type name for engine config files. */
export const engineFileType = "engine-file";

export interface EngineFile {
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
