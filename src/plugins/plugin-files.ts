import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { ConnectionOptions } from "node:tls";
import { messageOf, WeftError } from "../core/index.ts";

/** The folders in which programs announce their plugins. */
export interface PluginFolders {
  /** Has a socket for each running plugin. */
  readonly sockets: string;
  /** Have files with the addresses of plugins. */
  readonly specs: readonly string[];
}

/** Docker's folders (https://docs.docker.com/engine/extend/plugin_api/#plugin-discovery). */
export const dockerFolders: PluginFolders = {
  sockets: "/run/docker/plugins",
  specs: ["/etc/docker/plugins", "/usr/lib/docker/plugins"],
};

/** Where a plugin listens. */
export type PluginAddress =
  | { readonly socketPath: string }
  | { readonly host: string; readonly port: number; readonly tls?: ConnectionOptions };

/** Returns the files that could announce a plugin, in the order in which they count. */
function pluginFiles(name: string, { sockets, specs }: PluginFolders): readonly string[] {
  const inFolder = (folder: string, kind: string) => [
    join(folder, `${name}.${kind}`),
    join(folder, name, `${name}.${kind}`),
  ];
  return [
    ...inFolder(sockets, "sock"),
    ...specs.flatMap((folder) => [...inFolder(folder, "spec"), ...inFolder(folder, "json")]),
  ];
}

/**
 * Finds where a plugin listens. Throws DRIVER_NOT_FOUND with the files that weft looked for, and INVALID_CONFIG if the
 * first file that exists does not tell an address.
 */
export function findPlugin(name: string, folders: PluginFolders): PluginAddress {
  const isName = /^\w[\w.-]*$/.test(name) && name !== "weft"; // no path to another folder, and not Docker's way to weft
  const files = isName ? pluginFiles(name, folders) : [];
  const file = files.find((one) => existsSync(one));
  if (file === undefined) {
    const places = [
      `${folders.sockets}/${name}.sock`,
      ...folders.specs.map((one) => `${one}/${name}.spec or .json`),
    ];
    throw new WeftError("DRIVER_NOT_FOUND", `there is no plugin at ${places.join(", ")}`);
  }
  if (file.endsWith(".sock")) return { socketPath: file };
  try {
    const text = readFileSync(file, "utf8");
    return file.endsWith(".json") ? readJson(text) : readUrl(text.trim());
  } catch (error) {
    throw new WeftError(
      "INVALID_CONFIG",
      `cannot read the plugin's address from ${file}: ${messageOf(error)}`,
      {
        cause: error,
      },
    );
  }
}

/** Reads `unix:///PATH` or `tcp://HOST:PORT`. */
function readUrl(text: string): PluginAddress {
  const [, path] = /^unix:\/\/(\/.+)$/.exec(text) ?? [];
  if (path !== undefined) return { socketPath: path };
  const [, host, port] = /^tcp:\/\/([^/]+):(\d{1,5})\/?$/.exec(text) ?? [];
  if (host === undefined || Number(port) > 65_535)
    throw new Error(`${JSON.stringify(text)} should be unix:///PATH or tcp://HOST:PORT`);
  return { host: host.replace(/^\[(.*)\]$/, "$1"), port: Number(port) };
}

/** Reads a JSON file. Its `TLSConfig` names the files of the certificates. */
function readJson(text: string): PluginAddress {
  const { Addr, TLSConfig } = JSON.parse(text) as {
    Addr?: unknown;
    TLSConfig?: Record<string, unknown> | null;
  }; // checked below
  const address = readUrl(String(Addr));
  if ("socketPath" in address || TLSConfig === undefined || TLSConfig === null) return address;
  const { CAFile, CertFile, KeyFile, InsecureSkipVerify } = TLSConfig;
  const read = (file: unknown) =>
    file === undefined || file === "" ? undefined : readFileSync(String(file));
  const ca = read(CAFile); // undefined selects the default root CAs
  const rejectUnauthorized = InsecureSkipVerify !== true;
  return { ...address, tls: { ca, cert: read(CertFile), key: read(KeyFile), rejectUnauthorized } };
}
