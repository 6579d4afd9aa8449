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
        Found: "no route leads to the Internet: the host and its sandboxes reach only networks nearby",
        Advice: "add a default route (ip route add default via ROUTER), unless this host should have none",
      },
    ];
  return [
    {
      ...check,
      Level: "problem",
      Found: `no route leads to the Internet, and ${down} is down`,
      Advice: `ip link set ${down} up, then restore the default route (ip route add default via ROUTER)`,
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
      `${name}, which belongs to weft: another program has made a default route there, so the host reaches nothing outside`,
      `ip -${family} route del default dev ${name}, and tell the program to ignore weft's links: denyinterfaces in dhcpcd.conf, NetworkInterfaceBlacklist in connman's main.conf`,
    );
  if (!running)
    return problem(
      `${name}, which has no carrier: no cable is plugged in, or the other end is down`,
      "check the cable and the port of the switch or hypervisor",
    );
  if (family === 4 && source !== undefined && isLinkLocal(source))
    return problem(
      `${name}, which has only the automatic address ${source}: no DHCP server has answered`,
      "check the DHCP server, or give the interface an address",
    );
  return {
    ...check,
    Level: "ok",
    Found: gateway === undefined ? name : `${name}, by ${gateway}`,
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
      "off: the host forwards no packets from there, so published ports and connections of sandboxes fail",
    Advice: `sysctl -w net/ipv4/conf/${link}/forwarding=1, and remove what turns it off`,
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
      Found: `${used} of ${limit} entries: when it is full, the kernel drops packets`,
      Advice: `sysctl -w ${sysctl}=${2 * limit}, and write it to /etc/sysctl.d`,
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
        Found: "the host's resolv.conf has no name server: sandboxes find each other, but no external names",
        Advice: `add a name server there, or set "dns" in weft's configuration`,
      },
    ];
  // Node's resolver ignores zone IDs, so it can't query link-local servers.
  const queried = servers.filter((server) => !server.includes("%"));
  if (queried.length === 0)
    return [{ ...check, Level: "note", Found: `cannot check ${servers.join(", ")}: link-local`, Advice: "" }];
  const answers = await Promise.all(queried.map(responds));
  const silent = queried.filter((_, index) => answers[index] === false);
  if (silent.length === 0)
    return [
      {
        ...check,
        Level: "ok",
        Found: `${queried.join(", ")} answer${queried.length === 1 ? "s" : ""}`,
        Advice: "",
      },
    ];
  const hidden = shadowedDnsFindings(subnets, silent);
  if (hidden.length > 0) return hidden;
  return [
    {
      ...check,
      Level: silent.length === servers.length ? "warning" : "note",
      Found: `no answer from ${silent.join(", ")}`,
      Advice: `replace ${silent.length === 1 ? "it" : "them"} in ${dns.length > 0 ? `"dns" of weft's configuration` : "the host's resolv.conf"}, or check the way there`,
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
