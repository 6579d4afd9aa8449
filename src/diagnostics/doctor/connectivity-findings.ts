import { Resolver } from "node:dns/promises";
import { defineFindings, type Finding } from "../../api/index.ts";
import { type Family, isLinkLocal, systemCodeOf } from "../../core/index.ts";
import { type EgressRoute, type HostFacts, isForwarding, parseResolvConf } from "../../linux/facts/index.ts";
import { type RoutedSubnet, shadowedDnsFindings } from "./overlap-findings.ts";

const finding = defineFindings({
  "default-route/missing": () => [
    "warning",
    "no route to the internet, so the host and its containers can reach only local networks",
    "add a default route (ip route add default via ROUTER), unless this is intentional",
  ],
  "default-route/link-down": (a: { link: string }) => [
    "problem",
    `no route to the internet, and ${a.link} is down`,
    `run ip link set ${a.link} up, then restore the default route (ip route add default via ROUTER)`,
  ],
  "egress/via-weft-link": (a: { link: string; family: number }) => [
    "problem",
    `another process added a default route on weft interface ${a.link}, so the host cannot reach external networks`,
    `run ip -${a.family} route del default dev ${a.link}, and configure that process to ignore weft interfaces (denyinterfaces in dhcpcd.conf, NetworkInterfaceBlacklist in connman's main.conf)`,
  ],
  "egress/no-carrier": (a: { link: string }) => [
    "problem",
    `${a.link} has no carrier: the cable is unplugged or the other end is down`,
    "check the cable and the switch or hypervisor port",
  ],
  "egress/link-local-only": (a: { link: string; source: string }) => [
    "problem",
    `${a.link} has only the link-local address ${a.source} because no DHCP server responded`,
    "check the DHCP server, or assign a static address",
  ],
  "egress/ok": (a: { link: string; gateway: string | undefined }) => [
    "ok",
    a.gateway === undefined ? a.link : `${a.link} via ${a.gateway}`,
  ],
  "forwarding/link-disabled": (a: { link: string }) => [
    "problem",
    "off: packets from this interface are not forwarded, which breaks published ports and container connections",
    `run sysctl -w net/ipv4/conf/${a.link}/forwarding=1, and remove the setting that disables it`,
  ],
  "kernel-table/nearly-full": (a: { used: number; limit: number; sysctl: string }) => [
    "problem",
    `${a.used} of ${a.limit} entries in use. The kernel drops packets when the table is full`,
    `run sysctl -w ${a.sysctl}=${2 * a.limit}, and persist the setting in /etc/sysctl.d`,
  ],
  "upstream-dns/no-servers": () => [
    "warning",
    "the host's resolv.conf lists no DNS servers, so containers can resolve each other but not external names",
    `add a nameserver to resolv.conf, or set "dns" in the weft configuration`,
  ],
  "upstream-dns/link-local": (a: { servers: readonly string[] }) => [
    "note",
    `cannot check link-local DNS servers: ${a.servers.join(", ")}`,
  ],
  "upstream-dns/ok": (a: { servers: readonly string[] }) => [
    "ok",
    `${a.servers.join(", ")} ${a.servers.length === 1 ? "is" : "are"} responding`,
  ],
  "upstream-dns/no-response": (a: { servers: readonly string[]; isAll: boolean; isConfigured: boolean }) => [
    a.isAll ? "warning" : "note",
    `no response from ${a.servers.join(", ")}`,
    `check connectivity, or replace ${a.servers.length === 1 ? "the server" : "the servers"} in ${a.isConfigured ? `weft's "dns" setting` : "the host's resolv.conf"}`,
  ],
});

/** Checks the host's route to the Internet, which its containers depend on. */
export function egressFindings(facts: Pick<HostFacts, "egressRoute" | "downLinks">): readonly Finding[] {
  const families = [4, 6] as const;
  const findings = families.flatMap((family) => {
    const route = facts.egressRoute(family);
    return route === undefined ? [] : [egressFinding(family, route)];
  });
  if (findings.length > 0) return findings;
  const [down] = facts.downLinks();
  if (down === undefined) return [finding("default-route/missing")];
  return [finding("default-route/link-down", "", { link: down })];
}

function egressFinding(family: Family, { link, gateway, source }: EgressRoute): Finding {
  const subject = `IPv${family}`;
  const { name, kind, ours, running } = link;
  // A default route over a weft bridge can be valid, but one over a container's veth never is.
  if (ours && (kind === "veth" || gateway === undefined))
    return finding("egress/via-weft-link", subject, { link: name, family });
  if (!running) return finding("egress/no-carrier", subject, { link: name });
  if (family === 4 && source !== undefined && isLinkLocal(source))
    return finding("egress/link-local-only", subject, { link: name, source });
  return finding("egress/ok", subject, { link: name, gateway });
}

/**
 * Reports links with IPv4 forwarding disabled while it is enabled globally. IPv6 has no equivalent per-link
 * switch. weft repairs this only on its own bridges, because elsewhere it may be intentional.
 */
export function linkForwardingFindings(
  facts: Pick<HostFacts, "sysctl" | "linksWithoutForwarding">,
): readonly Finding[] {
  if (!isForwarding(facts, 4)) return [];
  return facts.linksWithoutForwarding().map((link) => finding("forwarding/link-disabled", link, { link }));
}

/** Reports kernel tables that are nearly full, since a full table causes packet drops. */
export function tableFindings(facts: Pick<HostFacts, "kernelTables">): readonly Finding[] {
  return facts
    .kernelTables()
    .filter(({ used, limit }) => used > 0.9 * limit)
    .map(({ holds, used, limit, sysctl }) =>
      finding("kernel-table/nearly-full", holds, { used, limit, sysctl }),
    );
}

/** Checks the upstream name servers: `dns` from weft's configuration, or else the host's. */
export async function nameserverFindings(
  facts: Pick<HostFacts, "resolvConf">,
  dns: readonly string[],
  subnets: readonly RoutedSubnet[],
): Promise<readonly Finding[]> {
  const hostServers = parseResolvConf(facts.resolvConf()).nameservers.map(({ address, zone }) =>
    zone === undefined ? address : `${address}%${zone}`,
  );
  const servers = dns.length > 0 ? dns : hostServers;
  if (servers.length === 0) return [finding("upstream-dns/no-servers")];
  // Node's resolver ignores zone IDs, so it can't query link-local servers.
  const queried = servers.filter((server) => !server.includes("%"));
  if (queried.length === 0) return [finding("upstream-dns/link-local", "", { servers })];
  const answers = await Promise.all(queried.map(responds));
  const silent = queried.filter((_, index) => answers[index] === false);
  if (silent.length === 0) return [finding("upstream-dns/ok", "", { servers: queried })];
  const hidden = shadowedDnsFindings(subnets, silent);
  if (hidden.length > 0) return hidden;
  const isAll = silent.length === servers.length;
  return [finding("upstream-dns/no-response", "", { servers: silent, isAll, isConfigured: dns.length > 0 })];
}

/** Whether a name server responds at all. Resolving localhost needs no recursion (RFC 6761 §6.3). */
async function responds(server: string): Promise<boolean> {
  const resolver = new Resolver({ timeout: 500, tries: 3 }); // timeout doubles on each retry
  try {
    resolver.setServers([server]);
    await resolver.resolve4("localhost");
    return true;
  } catch (error) {
    const code = systemCodeOf(error);
    return code !== "ETIMEOUT" && code !== "ECONNREFUSED";
  }
}
