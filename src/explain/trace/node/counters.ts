import { readFileSync } from "node:fs";
import { inNetnsAt } from "../../../kernel/index.ts";
import type { Counter } from "../evidence.ts";

/** The kernel's names of each counter, as nstat(8) prints them. */
const kernelNames: Readonly<Record<Counter, readonly string[]>> = {
  "reverse path": ["TcpExtIPReversePathFilter"],
  checksum: [
    "TcpInCsumErrors",
    "UdpInCsumErrors",
    "Udp6InCsumErrors",
    "IcmpInCsumErrors",
    "Icmp6InCsumErrors",
  ],
  "receive buffer": ["UdpRcvbufErrors", "Udp6RcvbufErrors"],
  "IPsec policy": ["XfrmInPolBlock", "XfrmInNoPols", "XfrmInTmplMismatch"],
  "no IPsec state": ["XfrmInNoStates", "XfrmOutNoStates", "XfrmInStateProtoError"],
};

/** Returns the text of files below /proc as the namespace at `netns` sees them. A file that the kernel lacks is empty. */
export function readProcFiles(netns: string, paths: readonly string[]): readonly string[] {
  const read = (path: string) => {
    try {
      return readFileSync(`/proc/${path}`, "utf8").trim();
    } catch {
      return ""; // its module is not loaded, or its link has gone
    }
  };
  return inNetnsAt(netns, () => paths.map(read));
}

/** Returns a function that says which counters of a namespace have risen since this call. Both throw KernelError. */
export function watchCounters(netns: string): () => readonly Counter[] {
  const before = readCounters(netns);
  return () => {
    const now = readCounters(netns);
    const hasRisen = (name: string) => (now.get(name) ?? 0) > (before.get(name) ?? 0);
    const counters = Object.keys(kernelNames) as Counter[]; // the record has exactly these keys
    return counters.filter((counter) => kernelNames[counter].some(hasRisen));
  };
}

/** Some files have a name and a value on each line. The others have a line of names and a line of values for each protocol. */
function readCounters(netns: string): ReadonlyMap<string, number> {
  const files = ["snmp", "netstat", "snmp6", "xfrm_stat"].map((name) => `thread-self/net/${name}`);
  const lines = readProcFiles(netns, files)
    .join("\n")
    .split("\n")
    .map((line) => line.split(/\s+/));
  const counters = new Map<string, number>();
  for (const [at, [first = "", ...values]] of lines.entries()) {
    const [protocol, ...names] = lines[at - 1] ?? [];
    if (!first.endsWith(":")) counters.set(first, Number(values[0]));
    else if (protocol === first)
      for (const [i, name] of names.entries()) counters.set(first.slice(0, -1) + name, Number(values[i]));
  }
  return counters;
}
