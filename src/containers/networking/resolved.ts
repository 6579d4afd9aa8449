import { execFile } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { promisify } from "node:util";
import { hostResolver, messageOf, resolverLink, WeftError, weftDomain } from "../../core/index.ts";

/** The host's systemd-resolved. */
export interface Resolved {
  /** Whether systemd-resolved is running in this network namespace. */
  isRunning(): boolean;
  /** Runs `resolvectl` and returns its output. Throws RESOLVED. */
  resolvectl(...args: readonly string[]): Promise<string>;
}

/** Timeout for each resolvectl call. */
const timeoutMs = 5000;

/** The production implementation. Requires systemd 247 or later. */
export const systemResolved: Resolved = {
  // resolvectl identifies links by index, so a systemd-resolved in another namespace would configure the
  // wrong link.
  isRunning: () => hasLocalSocket("/run/systemd/resolve/io.systemd.Resolve"),
  async resolvectl(...args) {
    try {
      return (await promisify(execFile)("resolvectl", args, { timeout: timeoutMs })).stdout;
    } catch (cause) {
      const reason = messageOf(cause).trim().split("\n").at(-1); // last line of its stderr
      throw new WeftError("RESOLVED", `resolvectl ${args.join(" ")} failed: ${reason}`, { cause });
    }
  },
};

/** Whether a process in this network namespace has a Unix socket bound at `path`. */
export function hasLocalSocket(path: string): boolean {
  // /proc/self/net/unix lists only this namespace's sockets. Any user can forge an entry with a crafted
  // abstract socket name, so check that the file exists too.
  return existsSync(path) && readFileSync("/proc/self/net/unix", "latin1").includes(` ${path}\n`);
}

/**
 * Configures systemd-resolved to forward queries for weft's domain to weft. Idempotent. No cleanup is needed,
 * because resolved drops the settings when the link is deleted. Throws RESOLVED.
 */
export async function registerDomain({ resolvectl }: Resolved): Promise<void> {
  const link = resolverLink.name;
  const [server, domain] = [`${hostResolver.address}:${hostResolver.port}`, `~${weftDomain}`];
  const status = await resolvectl("status", link);
  if (status.includes(server) && status.includes(domain)) return;
  await resolvectl("default-route", link, "no");
  await resolvectl("domain", link, domain);
  for (const end of [link, resolverLink.peer]) await resolvectl("llmnr", end, "no"); // no other hosts on this link
  // Override any host-wide DNSSEC or DNS-over-TLS requirement.
  await resolvectl("dnssec", link, "no");
  await resolvectl("dnsovertls", link, "no");
  await resolvectl("dns", link, server); // last, so that the server never gets a query for another domain
}
