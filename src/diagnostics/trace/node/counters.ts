import { readOrEmpty } from "../../../core/index.ts";
import { inNetnsAt } from "../../../linux/kernel/index.ts";
import type { KernelCounter } from "../protocol/evidence.ts";

/** The kernel's names for each counter, as printed by nstat(8). */
const kernelNames: Readonly<Record<KernelCounter, readonly string[]>> = {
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
  "IP header": ["IpInHdrErrors", "Ip6InHdrErrors"],
  "IP reassembly": ["IpReasmFails", "Ip6ReasmFails"],
  "TCP listener": ["TcpExtListenDrops"],
  "TCP timestamp": ["TcpExtPAWSActive", "TcpExtPAWSEstab"],
  "TCP MD5 signature": ["TcpExtTCPMD5NotFound", "TcpExtTCPMD5Failure"],
  "TCP minimum TTL": ["TcpExtTCPMinTTLDrop"],
};

/** Reads /proc files from inside the `netns` namespace. Missing files read as empty strings. */
export function readProcFiles(netns: string, paths: readonly string[]): readonly string[] {
  const read = (path: string) => {
    return readOrEmpty(`/proc/${path}`).trim(); // empty if the module is not loaded or the link is gone
  };
  return inNetnsAt(netns, () => paths.map(read));
}

/** Returns a function that lists which drop counters have increased since this call. Throws KernelError. */
export function watchCounters(netns: string): () => readonly KernelCounter[] {
  const before = readCounters(netns);
  return () => {
    const now = readCounters(netns);
    const increased = (name: string) => (now.get(name) ?? 0) > (before.get(name) ?? 0);
    const counters = Object.keys(kernelNames) as KernelCounter[]; // the record has exactly these keys
    return counters.filter((counter) => kernelNames[counter].some(increased));
  };
}

/**
 * Parses both /proc formats: one "name value" pair per line, or a line of names followed by a line of values.
 */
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
