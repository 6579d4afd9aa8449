import { Resolver } from "node:dns/promises";
import { checkOf, type Finding } from "../../api/index.ts";
import { type Family, isLinkLocal } from "../../core/index.ts";
import { type EgressRoute, type HostFacts, isForwarding, parseResolvConf } from "../../linux/facts/index.ts";
import { type RoutedSubnet, shadowedDnsFindings } from "./overlap-findings.ts";

/** Checks the host's route to the Internet, which its containers depend on. */
export function egressFindings(facts: Pick<HostFacts, "egressRoute" | "downLinks">): readonly Finding[] {
  const families = [4, 6] as const;
  const findings = families.flatMap((family) => {
    const route = facts.egressRoute(family);
    return route === undefined ? [] : [egressFinding(family, route)];
  });
  if (findings.length > 0) return findings;
  const check = checkOf("default-route");
  const [down] = facts.downLinks();
  if (down === undefined)
    return [
      {
        ...check,
        Level: "warning",
        Found: "no route to the internet, so the host and its containers can reach only local networks",
        Advice: "add a default route (ip route add default via ROUTER), unless this is intentional",
      },
    ];
  return [
    {
      ...check,
      Level: "problem",
      Found: `no route to the internet, and ${down} is down`,
      Advice: `run ip link set ${down} up, then restore the default route (ip route add default via ROUTER)`,
    },
  ];
}

function egressFinding(family: Family, { link, gateway, source }: EgressRoute): Finding {
  const check = checkOf("egress", `IPv${family}`);
  const problem = (Found: string, Advice: string): Finding => ({ ...check, Level: "problem", Found, Advice });
  const { name, kind, ours, running } = link;
  // A default route over a weft bridge can be valid, but one over a container's veth never is.
  if (ours && (kind === "veth" || gateway === undefined))
    return problem(
      `another process added a default route on weft interface ${name}, so the host cannot reach external networks`,
      `run ip -${family} route del default dev ${name}, and configure that process to ignore weft interfaces (denyinterfaces in dhcpcd.conf, NetworkInterfaceBlacklist in connman's main.conf)`,
    );
  if (!running)
    return problem(
      `${name} has no carrier: the cable is unplugged or the other end is down`,
      "check the cable and the switch or hypervisor port",
    );
  if (family === 4 && source !== undefined && isLinkLocal(source))
    return problem(
      `${name} has only the link-local address ${source} because no DHCP server responded`,
      "check the DHCP server, or assign a static address",
    );
  return {
    ...check,
    Level: "ok",
    Found: gateway === undefined ? name : `${name} via ${gateway}`,
    Advice: "",
  };
}

/**
 * Reports links with IPv4 forwarding disabled while it is enabled globally. IPv6 has no equivalent per-link
 * switch. weft repairs this only on its own bridges, because elsewhere it may be intentional.
 */
export function linkForwardingFindings(
  facts: Pick<HostFacts, "sysctl" | "linksWithoutForwarding">,
): readonly Finding[] {
  if (!isForwarding(facts, 4)) return [];
  return facts.linksWithoutForwarding().map((link) => ({
    ...checkOf("forwarding", link),
    Level: "problem",
    Found:
      "off: packets from this interface are not forwarded, which breaks published ports and container connections",
    Advice: `run sysctl -w net/ipv4/conf/${link}/forwarding=1, and remove the setting that disables it`,
  }));
}

/** Reports kernel tables that are nearly full, since a full table causes packet drops. */
export function tableFindings(facts: Pick<HostFacts, "kernelTables">): readonly Finding[] {
  return facts
    .kernelTables()
    .filter(({ used, limit }) => used > 0.9 * limit)
    .map(({ holds, used, limit, sysctl }) => ({
      ...checkOf("kernel-table", holds),
      Level: "problem",
      Found: `${used} of ${limit} entries in use. The kernel drops packets when the table is full`,
      Advice: `run sysctl -w ${sysctl}=${2 * limit}, and persist the setting in /etc/sysctl.d`,
    }));
}

/** Checks the upstream name servers: `dns` from weft's configuration, or else the host's. */
export async function nameserverFindings(
  facts: Pick<HostFacts, "resolvConf">,
  dns: readonly string[],
  subnets: readonly RoutedSubnet[],
): Promise<readonly Finding[]> {
  const check = checkOf("upstream-dns");
  const hostServers = parseResolvConf(facts.resolvConf()).nameservers.map(({ address, zone }) =>
    zone === undefined ? address : `${address}%${zone}`,
  );
  const servers = dns.length > 0 ? dns : hostServers;
  if (servers.length === 0)
    return [
      {
        ...check,
        Level: "warning",
        Found:
          "the host's resolv.conf lists no DNS servers, so containers can resolve each other but not external names",
        Advice: `add a nameserver to resolv.conf, or set "dns" in the weft configuration`,
      },
    ];
  // Node's resolver ignores zone IDs, so it can't query link-local servers.
  const queried = servers.filter((server) => !server.includes("%"));
  if (queried.length === 0)
    return [
      {
        ...check,
        Level: "note",
        Found: `cannot check link-local DNS servers: ${servers.join(", ")}`,
        Advice: "",
      },
    ];
  const answers = await Promise.all(queried.map(responds));
  const silent = queried.filter((_, index) => answers[index] === false);
  if (silent.length === 0)
    return [
      {
        ...check,
        Level: "ok",
        Found: `${queried.join(", ")} ${queried.length === 1 ? "is" : "are"} responding`,
        Advice: "",
      },
    ];
  const hidden = shadowedDnsFindings(subnets, silent);
  if (hidden.length > 0) return hidden;
  return [
    {
      ...check,
      Level: silent.length === servers.length ? "warning" : "note",
      Found: `no response from ${silent.join(", ")}`,
      Advice: `check connectivity, or replace ${silent.length === 1 ? "the server" : "the servers"} in ${dns.length > 0 ? `weft's "dns" setting` : "the host's resolv.conf"}`,
    },
  ];
}

/** Whether a name server responds at all. Resolving localhost needs no recursion (RFC 6761 §6.3). */
async function responds(server: string): Promise<boolean> {
  const resolver = new Resolver({ timeout: 500, tries: 3 }); // timeout doubles on each retry
  try {
    resolver.setServers([server]);
    await resolver.resolve4("localhost");
    return true;
  } catch (error) {
    const code = error instanceof Error && "code" in error ? error.code : undefined;
    return code !== "ETIMEOUT" && code !== "ECONNREFUSED";
  }
}
