import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { TestNetns } from "../support/netns-fixture.ts";

/** The directories under /proc/sys/net that hold per-interface settings. */
const linkDirs = ["ipv4/conf", "ipv6/conf"] as const;

/** Reads a namespace's interface, forwarding and bridge sysctls, keyed by path under /proc/sys/net. */
export function netnsSysctls(netns: Pick<TestNetns, "run">): Readonly<Record<string, string>> {
  return netns.run(() => {
    const values: Record<string, string> = { "ipv4/ip_forward": read("ipv4/ip_forward") };
    for (const dir of linkDirs)
      for (const link of readdirSync(join("/proc/sys/net", dir))) readAll(join(dir, link), values);
    // Exists only when br_netfilter is loaded.
    if (existsSync("/proc/sys/net/bridge")) readAll("bridge", values);
    return values;
  });
}

function readAll(dir: string, values: Record<string, string>): void {
  for (const name of readdirSync(join("/proc/sys/net", dir)))
    if (name !== "stable_secret") values[join(dir, name)] = read(join(dir, name)); // unreadable until set
}

function read(path: string): string {
  return readFileSync(join("/proc/sys/net", path), "utf8").trim();
}
