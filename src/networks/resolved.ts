import { execFile } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { promisify } from "node:util";
import { hostResolver, messageOf, resolverLink, WeftError, weftDomain } from "../core/index.ts";

/** The host's systemd-resolved. */
export interface Resolved {
  /** Whether it runs in this network namespace. */
  isHere(): boolean;
  /** Runs `resolvectl`, and returns its output. Throws RESOLVED. */
  resolvectl(...args: readonly string[]): Promise<string>;
}

/** How long one call of resolvectl may take, in ms. */
const answerWithinMs = 5000;

/** The real systemd-resolved, from version 247 on. */
export const systemResolved: Resolved = {
  // resolvectl names a link by its index. A resolved in another namespace would give the server to a wrong link.
  isHere: () => hasOwnSocket("/run/systemd/resolve/io.systemd.Resolve"),
  async resolvectl(...args) {
    try {
      return (await promisify(execFile)("resolvectl", args, { timeout: answerWithinMs })).stdout;
    } catch (cause) {
      const reason = messageOf(cause).trim().split("\n").at(-1); // the program's own last line
      throw new WeftError("RESOLVED", `resolvectl ${args.join(" ")} has failed: ${reason}`, { cause });
    }
  },
};

/** Whether a program of this network namespace has a unix socket at `path`. */
export function hasOwnSocket(path: string): boolean {
  // The list has only the sockets of this namespace. Any user can forge a line of it by the name of an abstract socket, but not the file.
  return existsSync(path) && readFileSync("/proc/self/net/unix", "latin1").includes(` ${path}\n`);
}

/**
 * Makes systemd-resolved ask weft for the names of weft's domain, unless it does so already. Nothing has to undo this, because
 * resolved forgets the settings with their link. Throws RESOLVED.
 */
export async function registerDomain({ resolvectl }: Resolved): Promise<void> {
  const link = resolverLink.name;
  const [server, domain] = [`${hostResolver.address}:${hostResolver.port}`, `~${weftDomain}`];
  const status = await resolvectl("status", link);
  if (status.includes(server) && status.includes(domain)) return;
  await resolvectl("default-route", link, "no");
  await resolvectl("domain", link, domain);
  for (const end of [link, resolverLink.peer]) await resolvectl("llmnr", end, "no"); // only the host itself could answer
  // The host may demand these of all its servers.
  await resolvectl("dnssec", link, "no");
  await resolvectl("dnsovertls", link, "no");
  await resolvectl("dns", link, server); // last, so that the server never gets a query for another domain
}
