import { readFileSync, statSync } from "node:fs";
import { isIP } from "node:net";
import { containerProcesses } from "../../../containers/index.ts";
import { readUntrustedFile } from "../../../containers/runtime/index.ts";
import { type Family, familyOf, parseAddress, resolverAddress } from "../../../core/index.ts";
import { ndotsOf, parseResolvConf, type ResolvConf } from "../../../linux/facts/index.ts";
import type { Sandbox } from "../../../network/cnm/index.ts";
import { queryServer, type ServerReply } from "../../../network/dns/index.ts";
import { limits } from "../evidence.ts";
import type { TracedLookup } from "../rpcs.ts";
import type { TraceDeps } from "./trace-deps.ts";

/** DNS timeouts. Shorter for node names, which can fall back to the node's address. */
const dnsTimeoutMs = { usual: 2200, forNode: 300 } as const;
/** libc uses at most three name servers (resolv.conf(5)). */
const maxServers = 3;

/** Resolves a name as a process in the container or host would: /etc/hosts first, then DNS. */
export async function lookUp(
  deps: TraceDeps,
  sandbox: Sandbox | undefined,
  name: string,
  isIpv6: boolean,
): Promise<TracedLookup> {
  if (isIP(name) !== 0) return { result: "address", addresses: [parseAddress(name)], queried: [] };
  const families: readonly Family[] = isIpv6 ? [6] : [4, 6];
  const read = filesOf(sandbox);
  const listed = addressesIn(read("/etc/hosts"), name);
  for (const family of families) {
    const addresses = listed.filter((address) => familyOf(address) === family).slice(0, limits.probes);
    const alsoIpv6 = family === 4 && listed.some((address) => familyOf(address) === 6);
    if (addresses.length > 0) return { result: "found", addresses, alsoIpv6, queried: ["/etc/hosts"] };
  }

  const conf = parseResolvConf(read("/etc/resolv.conf"));
  const servers = conf.nameservers.slice(0, maxServers);
  const queried = servers.map(({ address }) => address);
  const node = deps.node.records.nodes.find(({ hostname }) => hostname === name);
  const timeoutMs = node === undefined ? dnsTimeoutMs.usual : dnsTimeoutMs.forNode;
  const query = (one: string, family: Family) =>
    firstReply(
      servers.map((server) =>
        queryServer({ netns: sandbox?.key ?? deps.hostNetns, server, name: one, family, timeoutMs }, deps),
      ),
    );
  const search = (family: Family) => firstAddresses(candidates(name, conf).map((one) => query(one, family)));
  // Also query the container's own name, to tell a dead embedded resolver from a dead upstream server.
  const ownName =
    sandbox && queried.includes(parseAddress(resolverAddress)) ? query(sandbox.containerId, 4) : undefined;
  const replies = { 4: search(4), 6: search(6) };
  for (const family of families) {
    const reply = await replies[family];
    if (reply.kind !== "addresses") continue;
    const alsoIpv6 = family === 4 && (await replies[6]).kind === "addresses";
    return { result: "found", addresses: reply.addresses.slice(0, limits.probes), alsoIpv6, queried };
  }
  if (node !== undefined && families.includes(familyOf(node.address)))
    return { result: "node", addresses: [node.address], queried };
  const [{ kind }, ipv4Reply] = [await replies[isIpv6 ? 6 : 4], await replies[4]];
  const result =
    ipv4Reply.kind === "addresses" || listed.length > 0
      ? "other family"
      : kind === "addresses"
        ? "none"
        : kind;
  const isResolverAlive = sandbox !== undefined && ownName !== undefined && (await ownName).kind !== "silent";
  return { result, addresses: [], queried, ...(isResolverAlive && { upstream: upstreamOf(sandbox) }) };
}

/** Returns a reader for files as the container sees them, which may differ from what weft wrote. */
function filesOf(sandbox: Sandbox | undefined): (path: string) => string {
  const pid =
    sandbox?.info().hostNetns === false ? containerProcesses().get(statSync(sandbox.key).ino) : undefined;
  return (path) => {
    if (sandbox === undefined || pid !== undefined)
      return readUntrustedFile(`/proc/${pid ?? "self"}/root`, path) ?? "";
    const file = sandbox.files.find(({ target }) => target === path);
    return file === undefined ? "" : readFileSync(file.source, "utf8");
  };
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
  const inDomains = search.slice(0, 6).map((domain) => `${name}.${domain}`);
  return name.split(".").length > ndots ? [name, ...inDomains] : [...inDomains, name];
}

/** Like libc, uses the first server that gives a definitive answer. */
async function firstReply(replies: readonly Promise<ServerReply>[]): Promise<ServerReply> {
  let failure: ServerReply = { kind: "silent" };
  for await (const reply of replies) {
    if (reply.kind === "addresses" || reply.kind === "none") return reply;
    if (reply.kind === "failed") failure = reply;
  }
  return failure;
}

async function firstAddresses(replies: readonly Promise<ServerReply>[]): Promise<ServerReply> {
  let worst: ServerReply = { kind: "none" };
  for await (const reply of replies) {
    if (reply.kind === "addresses") return reply;
    if (reply.kind !== "none") worst = reply;
  }
  return worst;
}

function upstreamOf(sandbox: Sandbox): string[] {
  const { dns, hostResolvConf } = sandbox.info();
  const servers =
    dns.length > 0 ? dns : parseResolvConf(hostResolvConf).nameservers.map(({ address }) => address);
  return servers.slice(0, maxServers);
}
