import { lstatSync, statSync } from "node:fs";
import { isIP } from "node:net";
import { machine } from "node:os";
import { parseAddress } from "../../../core/index.ts";
import { ndotsOf, parseResolvConf, type ResolvConf } from "../../../linux/facts/index.ts";
import type { Sandbox } from "../../../network/cnm/index.ts";
import type { TracedLookup } from "../protocol/rpcs.ts";
import { sourceFiles } from "./client-settings.ts";

/** Reads how libc would resolve `name` from the source's files. */
export function readResolverConfig(sandbox: Sandbox | undefined, name: string) {
  const { pid, read } = sourceFiles(sandbox);
  const conf = parseResolvConf(read("/etc/resolv.conf"));
  const hasMusl = sandbox !== undefined && read(`/lib/ld-musl-${machine()}.so.1`) !== "";
  const hostsLine = read("/etc/nsswitch.conf")
    .split("\n")
    .find((line) => line.startsWith("hosts:"));
  const omitsDns = !hasMusl && hostsLine !== undefined && !/^[^#]*\b(dns|resolve)\b/.test(hostsLine);
  const configProblem: TracedLookup["configProblem"] = omitsDns ? "nsswitch" : accessProblem(pid);
  const listed = addressesIn(read("/etc/hosts"), name);
  return { ...conf, names: candidates(name, conf), listed, hasMusl, configProblem };
}

function accessProblem(pid: number | undefined): TracedLookup["configProblem"] {
  if (pid === undefined) return undefined;
  const file = lstatSync(`/proc/${pid}/root/etc/resolv.conf`, { throwIfNoEntry: false });
  if (file === undefined || (file.mode & 0o004) !== 0) return undefined;
  const { uid, gid } = statSync(`/proc/${pid}`);
  const canRead = uid === 0 || uid === file.uid || (gid === file.gid && (file.mode & 0o040) !== 0);
  return canRead ? "restricted" : "unreadable";
}

function addressesIn(hosts: string, name: string) {
  return hosts.split("\n").flatMap((line) => {
    const [address = "", ...names] = line.replace(/#.*/, "").toLowerCase().trim().split(/\s+/);
    return names.includes(name.toLowerCase()) && isIP(address) !== 0 && !address.includes("%")
      ? [parseAddress(address)]
      : [];
  });
}

/** Returns the names to query, in resolv.conf(5) search order. */
function candidates(name: string, { search, options }: ResolvConf): readonly string[] {
  if (name.endsWith(".")) return [name];
  const ndots = ndotsOf(options) ?? 1;
  const inDomains = search.slice(0, 6).map((domain) => `${name}.${domain.replace(/\.$/, "")}`);
  return name.split(".").length > ndots ? [name, ...inDomains] : [...inDomains, name];
}
