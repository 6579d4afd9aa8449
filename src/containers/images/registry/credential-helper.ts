// Runs Docker credential helpers (https://github.com/docker/docker-credential-helpers#development).
// A helper's output may contain secrets even when it fails, so errors never include it.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { homedir } from "node:os";
import { delimiter, isAbsolute } from "node:path";
import { isatty } from "node:tty";
import type { AuthConfig } from "../../../api/index.ts";
import { findExecutable, messageOf, sendSignal, unlessAborted, WeftError } from "../../../core/index.ts";
import { serverAddress } from "./image-name.ts";

/** A program on the PATH, named `docker-credential-NAME`, and the registry to use it for. */
export interface Helper {
  readonly program: string;
  readonly registry: string;
  readonly env: Readonly<Record<string, string | undefined>>;
}

/** Matches helper names, but no paths. */
export const helperNamePattern = /^\w[\w.-]*$/;
/** The username which means that the password is an OAuth refresh token (an "identity token"). */
export const tokenUsername = "<token>";
/** The protocol's fixed response for a registry that the helper doesn't know. */
const notFound = "credentials not found in native keychain";
/** Long enough to unlock a keychain. */
const timeoutMs = 30_000;
const maxOutputLength = 65_536;

/** Returns the helper's credentials for its registry, if it has any. Throws LOGIN_FAILED. */
export async function getFromHelper(helper: Helper): Promise<AuthConfig | undefined> {
  const output = await runHelper(helper, "get");
  if (output === notFound) return undefined;
  try {
    // Checks the limits of AuthConfig by hand, because zod would slow down `weft run` startup.
    const { Username, Secret }: Record<string, unknown> = JSON.parse(output);
    if (
      typeof Username === "string" &&
      Username.length <= 1000 &&
      typeof Secret === "string" &&
      Secret.length <= 20_000
    )
      return Secret === "" ? undefined : { Registry: helper.registry, Username, Password: Secret };
  } catch {
    // The parser's message would quote the output.
  }
  throw new WeftError("LOGIN_FAILED", `${helper.program} returned an invalid response`);
}

/** Runs a helper and returns its output. `login` is the input for `store`. Throws LOGIN_FAILED. */
export async function runHelper(
  { program, registry, env }: Helper,
  action: "get" | "store" | "erase",
  login?: AuthConfig,
): Promise<string> {
  const failure = (problem: string) => new WeftError("LOGIN_FAILED", `${program} ${problem}`);
  const file = process.platform === "win32" ? program.replace(/(\.exe)?$/, ".exe") : program;
  // A relative PATH entry would run a program from the project directory.
  const path = findExecutable(file, (env.PATH ?? "").split(delimiter).filter(isAbsolute));
  if (path === undefined || !helperNamePattern.test(program)) throw failure("is not on the PATH");

  // On a terminal, the helper must be able to prompt and receive Ctrl-C. Elsewhere it gets its own process
  // group, so that its children are killed with it. Helpers need HOME, which systemd doesn't set.
  const detached = process.platform !== "win32" && !isatty(2);
  const child = spawn(path, [action], {
    env: { HOME: homedir(), ...env },
    detached,
    stdio: ["pipe", "pipe", "ignore"],
  });
  const abandoned = new AbortController();
  const abandon = (problem: string) => {
    if (child.pid !== undefined) sendSignal(detached ? -child.pid : child.pid, "SIGKILL");
    child.stdout.destroy(); // a surviving child may hold the pipe open
    abandoned.abort(new Error(problem));
  };
  const timer = setTimeout(() => abandon(`no response within ${timeoutMs / 1000}s`), timeoutMs);
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    output += text;
    if (output.length > maxOutputLength) abandon("too much output");
  });
  const ServerURL = serverAddress(registry);
  const input = login && JSON.stringify({ ServerURL, Username: login.Username, Secret: login.Password });
  child.stdin.on("error", () => {}).end(input ?? ServerURL); // the exit code explains a closed pipe
  const [code, signal] = await unlessAborted(abandoned.signal, once(child, "close"))
    .catch((error: unknown) => Promise.reject(failure(`failed: ${messageOf(error)}`)))
    .finally(() => clearTimeout(timer));

  if (code === 0 || (action === "get" && output.trim() === notFound)) return output.trim();
  const advice =
    action === "get"
      ? ` (to see why, run \`echo ${ServerURL} | ${program} get\`)`
      : ". Fix the helper, or remove it from Docker's config.json";
  throw failure(`failed to ${action} credentials, with ${signal ?? `exit code ${code}`}${advice}`);
}
