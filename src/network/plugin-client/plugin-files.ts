import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { ConnectionOptions } from "node:tls";
import { messageOf, WeftError } from "../../core/index.ts";

/** The directories searched during plugin discovery. */
export interface PluginDirs {
  /** Contains one socket per running plugin. */
  readonly sockets: string;
  /** Directories of .spec and .json files that hold plugin addresses. */
  readonly specs: readonly string[];
}

/** Docker's defaults (https://docs.docker.com/engine/extend/plugin_api/#plugin-discovery). */
export const dockerDirs: PluginDirs = {
  sockets: "/run/docker/plugins",
  specs: ["/etc/docker/plugins", "/usr/lib/docker/plugins"],
};

export type PluginAddress =
  | { readonly socketPath: string }
  | { readonly host: string; readonly port: number; readonly tls?: ConnectionOptions };

/** Returns the candidate discovery files for a plugin, in order of precedence. */
function pluginFiles(name: string, { sockets, specs }: PluginDirs): readonly string[] {
  const inDir = (dir: string, kind: string) => [
    join(dir, `${name}.${kind}`),
    join(dir, name, `${name}.${kind}`),
  ];
  return [
    ...inDir(sockets, "sock"),
    ...specs.flatMap((dir) => [...inDir(dir, "spec"), ...inDir(dir, "json")]),
  ];
}

/**
 * Looks up a plugin's address. Throws DRIVER_NOT_FOUND, listing the paths searched, or INVALID_CONFIG if the
 * first file found has no valid address.
 */
export function findPlugin(name: string, dirs: PluginDirs): PluginAddress {
  const isName = /^\w[\w.-]*$/.test(name) && name !== "weft"; // reject path traversal and weft's own Docker plugin
  const files = isName ? pluginFiles(name, dirs) : [];
  const file = files.find((one) => existsSync(one));
  if (file === undefined) {
    const paths = [
      `${dirs.sockets}/${name}.sock`,
      ...dirs.specs.map((one) => `${one}/${name}.spec or .json`),
    ];
    throw new WeftError("DRIVER_NOT_FOUND", `no plugin found at ${paths.join(", ")}`);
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

/** Parses `unix:///PATH` or `tcp://HOST:PORT`. */
function readUrl(text: string): PluginAddress {
  const [, path] = /^unix:\/\/(\/.+)$/.exec(text) ?? [];
  if (path !== undefined) return { socketPath: path };
  const [, host, port] = /^tcp:\/\/([^/]+):(\d{1,5})\/?$/.exec(text) ?? [];
  if (host === undefined || Number(port) > 65_535)
    throw new Error(`expected unix:///PATH or tcp://HOST:PORT, got ${JSON.stringify(text)}`);
  return { host: host.replace(/^\[(.*)\]$/, "$1"), port: Number(port) };
}

/** Parses a JSON plugin spec and loads the certificate files listed in its `TLSConfig`. */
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
