// A user's logins at registries. weft, Docker and Podman have files of the same form (containers-auth.json(5)).

import { mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, join } from "node:path";
import type { AuthConfig } from "../../api/index.ts";
import { WeftError } from "../../core/index.ts";
import { type ImageName, registryOf } from "./image-name.ts";

type Variables = Readonly<Record<string, string | undefined>>;

/** Returns the user's login for a repository: that of `weft login`, or else of `docker login` or `podman login`. Throws INVALID_CONFIG. */
export function findLogin(
  { registry: Registry, repository }: Pick<ImageName, "registry" | "repository">,
  variables: Variables,
): AuthConfig | undefined {
  const { HOME = homedir(), DOCKER_CONFIG = join(HOME, ".docker"), XDG_RUNTIME_DIR } = variables;
  const ofPodman = XDG_RUNTIME_DIR
    ? `${XDG_RUNTIME_DIR}/containers`
    : `/run/containers/${process.geteuid?.()}`;
  const files = [
    readLogins(ownFile(variables)),
    ...[join(DOCKER_CONFIG, "config.json"), join(ofPodman, "auth.json")].map(readOthersLogins),
  ];
  // Podman's logins may be for a part of a registry. The narrowest one counts. The path of a URL names no such part.
  const partOf = (server: string) => /^[^/]+\/([^/].*?)\/*$/.exec(server)?.[1] ?? "";
  for (const logins of files)
    for (const [server, auth] of [...logins].sort(([a], [b]) => partOf(b).length - partOf(a).length)) {
      const [, Username, Password] = /^([^:]+):(.+)$/s.exec(Buffer.from(auth, "base64").toString()) ?? [];
      const fits = partOf(server) === "" || `${repository}/`.startsWith(`${partOf(server)}/`);
      if (registryOf(server) === Registry && fits && Username && Password)
        return { Registry, Username, Password };
    }
  return undefined;
}

function readOthersLogins(file: string): Map<string, string> {
  try {
    return readLogins(file);
  } catch {
    return new Map(); // another program's broken file must not stop each `weft run`. A pull that needs a login says so
  }
}

/** Writes a login to weft's own file, which only the user can read. Returns the file's path. Throws INVALID_CONFIG. */
export function saveLogin({ Registry, Username, Password }: AuthConfig, variables: Variables): string {
  const file = ownFile(variables);
  writeLogins(
    file,
    readLogins(file).set(Registry, Buffer.from(`${Username}:${Password}`).toString("base64")),
  );
  return file;
}

/** Removes a login from weft's own file. Returns false if the file has none. Throws INVALID_CONFIG. */
export function forgetLogin(registry: string, variables: Variables): boolean {
  const file = ownFile(variables);
  const logins = readLogins(file);
  if (!logins.delete(registry)) return false;
  writeLogins(file, logins);
  return true;
}

function ownFile({ HOME = homedir(), XDG_CONFIG_HOME }: Variables): string {
  return join(XDG_CONFIG_HOME || join(HOME, ".config"), "weft/auth.json");
}

/** Returns NAME:PASSWORD in base64 by server. The checks need no schema, because zod would slow the start of `weft run`. */
function readLogins(file: string): Map<string, string> {
  let content: unknown;
  try {
    content = JSON.parse(readFileSync(file, "utf8") || "{}");
  } catch (error) {
    if (!(error instanceof SyntaxError)) return new Map(); // the user has no such file, or may not read it
    // The parser's message would quote the file.
    throw new WeftError(
      "INVALID_CONFIG",
      `${file} is not valid JSON: mend it, or remove it and log in again`,
    );
  }
  const membersOf = (value: unknown): ReadonlyMap<string, unknown> =>
    new Map(typeof value === "object" && value !== null ? Object.entries(value) : []);
  return new Map(
    Array.from(membersOf(membersOf(content).get("auths")), ([server, entry]) => [
      server,
      String(membersOf(entry).get("auth") ?? ""),
    ]),
  );
}

function writeLogins(file: string, logins: ReadonlyMap<string, string>): void {
  const auths = Object.fromEntries(Array.from(logins, ([server, auth]) => [server, { auth }]));
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  writeFileSync(`${file}.new`, `${JSON.stringify({ auths }, null, 2)}\n`, { mode: 0o600 });
  renameSync(`${file}.new`, file);
}
