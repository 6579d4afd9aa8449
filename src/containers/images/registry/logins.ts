// Per-user registry credentials. weft, Docker and Podman share one file format (containers-auth.json(5)).

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, join } from "node:path";
import type { AuthConfig } from "../../../api/index.ts";
import { messageOf, renameDurably, unlessError, WeftError } from "../../../core/index.ts";
import { getFromHelper, type Helper, tokenUsername } from "./credential-helper.ts";
import { type ImageName, registryOf } from "./image-name.ts";

type Env = Helper["env"];
type Repository = Pick<ImageName, "registry" | "repository">;

/**
 * Returns the user's credentials, at most one per registry. A helper takes precedence over the files, which
 * may be stale. Its failure is only listed in `problems`, since the image may be public. Throws INVALID_CONFIG.
 */
export async function findLogins(
  names: readonly Repository[],
  env: Env,
): Promise<{ readonly logins: AuthConfig[]; readonly problems: readonly string[] }> {
  const problems = new Set<string>();
  const loginAt = async (registry: string) => {
    const helper = helperOf(registry, env);
    const fresh =
      helper && (await getFromHelper(helper).catch((error) => void problems.add(messageOf(error))));
    const repositories = names.filter((name) => name.registry === registry);
    return fresh ?? repositories.flatMap((name) => findLogin(name, env) ?? []).slice(-1);
  };
  const logins = await Promise.all([...new Set(names.map(({ registry }) => registry))].map(loginAt));
  return { logins: logins.flat(), problems: [...problems] };
}

/** Returns the helper that the user's Docker config selects: from `credHelpers`, or else `credsStore`. */
export function helperOf(registry: string, env: Env): Helper | undefined {
  const config = unlessError("INVALID_CONFIG", () => readConfig(dockerFile(env)));
  const helpers = [...membersOf(config?.get("credHelpers"))];
  const name = helpers.find(([server]) => registryOf(server) === registry)?.[1] ?? config?.get("credsStore");
  return name ? { program: `docker-credential-${name}`, registry, env } : undefined;
}

/**
 * Returns the credentials for a repository that `weft login` saved in a file, falling back to `docker login`
 * and then `podman login`. Runs no helper. Throws INVALID_CONFIG.
 */
export function findLogin({ registry: Registry, repository }: Repository, env: Env): AuthConfig | undefined {
  const { XDG_RUNTIME_DIR } = env;
  const podmanDir = XDG_RUNTIME_DIR
    ? `${XDG_RUNTIME_DIR}/containers`
    : `/run/containers/${process.geteuid?.()}`;
  // Docker ignores the credentials in its file if the registry has a helper.
  const docker = helperOf(Registry, env) === undefined ? [dockerFile(env)] : [];
  const files = [readLogins(authFile(env)), ...[...docker, join(podmanDir, "auth.json")].map(tryReadLogins)];
  // Podman credentials can be scoped to a path within a registry, and the most specific match wins. The path
  // in a full URL is not a scope.
  const scopeOf = (server: string) => /^[^/]+\/([^/].*?)\/*$/.exec(server)?.[1] ?? "";
  for (const logins of files)
    for (const [server, auth] of [...logins].sort(([a], [b]) => scopeOf(b).length - scopeOf(a).length)) {
      const [, Username, Password] = /^([^:]+):(.+)$/s.exec(Buffer.from(auth, "base64").toString()) ?? [];
      const matches = scopeOf(server) === "" || `${repository}/`.startsWith(`${scopeOf(server)}/`);
      if (registryOf(server) === Registry && matches && Username && Password)
        return { Registry, Username, Password };
    }
  return undefined;
}

/** Another tool's corrupt file must not break `weft run`. Pulls report the missing credentials. */
function tryReadLogins(file: string): Map<string, string> {
  return unlessError("INVALID_CONFIG", () => readLogins(file)) ?? new Map();
}

/** Saves credentials to weft's auth file (mode 0600) and returns its path. Throws INVALID_CONFIG. */
export function saveLogin({ Registry, Username, Password }: AuthConfig, env: Env): string {
  const file = authFile(env);
  writeLogins(
    file,
    readLogins(file).set(Registry, Buffer.from(`${Username}:${Password}`).toString("base64")),
  );
  return file;
}

/** Removes credentials from weft's auth file. Returns false if there were none. Throws INVALID_CONFIG. */
export function removeLogin(registry: string, env: Env): boolean {
  const file = authFile(env);
  const logins = readLogins(file);
  if (!logins.delete(registry)) return false;
  writeLogins(file, logins);
  return true;
}

function authFile({ HOME = homedir(), XDG_CONFIG_HOME }: Env): string {
  return join(XDG_CONFIG_HOME || join(HOME, ".config"), "weft/auth.json");
}

function dockerFile({ HOME = homedir(), DOCKER_CONFIG }: Env): string {
  return join(DOCKER_CONFIG || join(HOME, ".docker"), "config.json");
}

/** Maps each server to its base64 NAME:PASSWORD. */
function readLogins(file: string): Map<string, string> {
  return new Map(
    Array.from(membersOf(readConfig(file).get("auths")), ([server, entry]) => {
      const { auth = "", identitytoken: token } = Object.fromEntries(membersOf(entry));
      return [server, token ? Buffer.from(`${tokenUsername}:${token}`).toString("base64") : String(auth)];
    }),
  );
}

/** Avoids zod, which would slow down `weft run` startup. */
function readConfig(file: string): ReadonlyMap<string, unknown> {
  try {
    return membersOf(JSON.parse(readFileSync(file, "utf8") || "{}"));
  } catch (error) {
    if (!(error instanceof SyntaxError)) return new Map(); // the file is missing or unreadable
    // Omit the parser's message, which could leak credentials from the file.
    throw new WeftError(
      "INVALID_CONFIG",
      `${file} is not valid JSON. Fix the file, or remove it and log in again`,
    );
  }
}

function membersOf(value: unknown): ReadonlyMap<string, unknown> {
  return new Map(typeof value === "object" && value !== null ? Object.entries(value) : []);
}

function writeLogins(file: string, logins: ReadonlyMap<string, string>): void {
  const auths = Object.fromEntries(Array.from(logins, ([server, auth]) => [server, { auth }]));
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  writeFileSync(`${file}.new`, `${JSON.stringify({ auths }, null, 2)}\n`, { mode: 0o600 });
  renameDurably(`${file}.new`, file);
}
