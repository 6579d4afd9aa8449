import { addressPart, compact, familyOf, type IpAddress, isLinkLocal } from "../../../core/index.ts";
import {
  activeLegacyHooks,
  isFastPathFilter,
  isKernelError,
  isOwnLink,
  listListeners,
} from "../../../linux/kernel/index.ts";
import { NETLINK_ROUTE, NetlinkSocket, rtnetlink } from "../../../linux/kernel/netlink/index.ts";
import type { TunnelPorts } from "../../../network/drivers/index.ts";
import {
  type AddressOwner,
  limits,
  type NetnsReport,
  type TraceEvent,
  type TraceLink,
} from "../protocol/evidence.ts";
import type { ProbeRound, ReportRequest } from "../protocol/rpcs.ts";
import { readProcFiles, watchCounters } from "./counters.ts";
import { NamespaceTracer } from "./namespace-tracer.ts";
import { lookUpPackets } from "./packet-lookups.ts";

/** A network namespace that a probe may pass through. */
export interface NetnsSpec extends Pick<NetnsReport, "container" | "endpoints"> {
  readonly netns: string;
}

/** Addresses, links, networks and remote endpoints to report on, beyond those seen in trace events. */
export interface ReportScope {
  readonly addresses: readonly IpAddress[];
  readonly links: readonly string[];
  readonly networks: readonly string[];
  readonly owners: readonly AddressOwner[];
  /** This node's tunnel endpoint. */
  readonly vtep: IpAddress | undefined;
  /** Set if a probe failed: the probes to investigate, and the time since tracing started. */
  readonly failure: { readonly probes: readonly number[]; readonly elapsedMs: number } | undefined;
}

/** Neighbor states that mean resolution hasn't succeeded: NUD_INCOMPLETE and NUD_FAILED. */
const unresolved = 0x01 | 0x20;

/** The /proc files that list iptables-legacy tables and disable ping replies. */
const filterFiles = {
  4: { tables: "thread-self/net/ip_tables_names", ping: "sys/net/ipv4/icmp_echo_ignore_all" },
  6: { tables: "thread-self/net/ip6_tables_names", ping: "sys/net/ipv6/icmp/echo_ignore_all" },
} as const;

/** Collects a namespace's trace events and network state. All methods throw KernelError. */
export class TracedNetns {
  readonly #spec: NetnsSpec;
  readonly #round: ProbeRound;
  readonly #tunnels: TunnelPorts | undefined;
  readonly #socket: NetlinkSocket;
  readonly #tracer: NamespaceTracer;
  readonly #changedCounters: ReturnType<typeof watchCounters>;
  readonly #qdiscs: readonly rtnetlink.Qdisc[];

  constructor(spec: NetnsSpec, round: ProbeRound, tunnels: TunnelPorts | undefined) {
    this.#spec = spec;
    this.#round = round;
    this.#tunnels = tunnels;
    this.#changedCounters = watchCounters(spec.netns);
    this.#socket = NetlinkSocket.openAt(spec.netns, NETLINK_ROUTE);
    try {
      this.#qdiscs = rtnetlink.listQdiscs(this.#socket);
      this.#tracer = new NamespaceTracer(spec.netns, round, spec.container === "" ? { tunnels } : undefined);
    } catch (error) {
      this.#socket.close();
      throw error;
    }
  }

  links(): readonly rtnetlink.Link[] {
    return rtnetlink.listLinks(this.#socket);
  }

  /** Returns the trace events for the requested probes, plus any relevant sampled packets. */
  traceEvents(links: readonly rtnetlink.Link[], { probes, isVerbose }: ReportRequest): readonly TraceEvent[] {
    const isRelevant = ({ probe, layer, hook, rules }: TraceEvent) =>
      probe === undefined
        ? rules.some(({ verdict }) => verdict === "drop") || (layer === "esp" && hook === "input")
        : probes.includes(probe);
    return this.#tracer
      .traceEvents((index) => nameOf(links, index), isVerbose)
      .filter(isRelevant)
      .slice(0, limits.traceEvents);
  }

  /** Returns a snapshot of the namespace state that is relevant to the probes. */
  describe(
    traceEvents: readonly TraceEvent[],
    links: readonly rtnetlink.Link[],
    hostLinks: readonly rtnetlink.Link[],
    scope: ReportScope,
  ): NetnsReport {
    const { container, endpoints, netns } = this.#spec;
    const seen = traceEvents.flatMap(({ source, destination }) => [source, destination]);
    const addresses = [...new Set([...scope.addresses, ...seen])].slice(0, limits.items);
    const routes = addresses.flatMap((to) => {
      const route = rtnetlink.routeTo(this.#socket, to);
      return route
        ? [
            compact({
              to,
              link: nameOf(links, route.link),
              gateway: route.gateway,
              isLocal: route.type === "local",
            }),
          ]
        : [];
    });
    const lookups =
      scope.failure &&
      lookUpPackets(netns, this.#socket, {
        ...scope,
        ...scope.failure,
        round: this.#round,
        traceEvents,
        links,
      });
    const allRoutes = [
      ...routes,
      ...(lookups ?? []).flatMap(({ route, overridden }) => [route ?? [], overridden ?? []].flat()),
    ];
    const nextHops = new Set([...addresses, ...allRoutes.flatMap(({ gateway }) => gateway ?? [])]);
    const neighbors = rtnetlink
      .listNeighbors(this.#socket)
      .filter(({ address }) => nextHops.has(address))
      .map(({ address, link, mac, state = 0 }) =>
        compact({ address, link: nameOf(links, link) ?? "", mac: state & unresolved ? undefined : mac }),
      );
    const described = this.#describeLinks(links, hostLinks, traceEvents, {
      ...scope,
      addresses,
      links: [...scope.links, ...allRoutes.flatMap(({ link }) => link ?? [])],
    });
    const files = ["sys/net/netfilter/nf_conntrack_count", "sys/net/netfilter/nf_conntrack_max"];
    const [flows, maxFlows] = readProcFiles(netns, files);
    return {
      ...{ container, endpoints, routes },
      traceEvents: [...traceEvents],
      links: described,
      neighbors: neighbors.slice(0, limits.items),
      listeners: this.#listeners(traceEvents),
      counters: [...this.#changedCounters()],
      ...(lookups && { lookups, ...this.#filterSettings() }),
      ...(this.#tracer.isSaturated && { isSaturated: true }),
      isConntrackFull: Number(maxFlows) > 0 && Number(flows) >= 0.99 * Number(maxFlows),
    };
  }

  close(): Promise<void> {
    this.#socket.close();
    return this.#tracer.close();
  }

  #describeLinks(
    links: readonly rtnetlink.Link[],
    hostLinks: readonly rtnetlink.Link[],
    traceEvents: readonly TraceEvent[],
    scope: ReportScope,
  ): TraceLink[] {
    const { container, netns } = this.#spec;
    const allAddresses = rtnetlink.listAddresses(this.#socket);
    const addressesOf = ({ index }: rtnetlink.Link) =>
      allAddresses
        .flatMap(({ link, address }) => (link === index ? addressPart(address) : []))
        .filter((one) => !isLinkLocal(one));
    const names = new Set([...scope.links, ...traceEvents.flatMap((one) => [one.in, one.out])]);
    const networks = new Set([
      ...scope.networks,
      ...links.flatMap((link) => (names.has(link.name) ? (networkOf(link) ?? []) : [])),
    ]);
    const inScope = (link: rtnetlink.Link) =>
      container !== "" ||
      names.has(link.name) ||
      networks.has(networkOf(link) ?? "") ||
      traceEvents.some(({ vni }) => vni !== undefined && vni === vniOf(link)) ||
      addressesOf(link).some((address) => scope.addresses.includes(address));
    const qdiscs = rtnetlink.listQdiscs(this.#socket);
    const isIpv6 = this.#round.probes.some(({ address }) => familyOf(address) === 6);
    return links
      .filter(inScope)
      .slice(0, 2 * limits.items)
      .map((link) => {
        const [forwarding] = readProcFiles(netns, [
          `sys/net/${isIpv6 ? "ipv6/conf/all" : `ipv4/conf/${link.name}`}/forwarding`,
        ]);
        return compact({
          ...{ name: link.name, mtu: link.mtu, mac: link.mac },
          hasCarrier: (link.flags & rtnetlink.IFF_RUNNING) !== 0,
          addresses: addressesOf(link).slice(0, limits.items),
          bridge: nameOf(links, link.master),
          isIsolated: link.port?.isolated === true,
          forwards: forwarding !== "0",
          network: networkOf(link),
          vni: vniOf(link),
          isEncrypted: link.kind?.kind === "vxlan" ? link.kind.port === this.#tunnels?.encrypted : undefined,
          hostEnd: container === "" ? undefined : hostEndOf(link, hostLinks),
          isBridge: link.kind?.kind === "bridge" || undefined,
          isBlocked: (link.port?.state ?? "forwarding") !== "forwarding" || undefined,
          xdp: link.xdp,
          filters: scope.failure && this.#filters(qdiscs, link, links, scope.failure.elapsedMs),
          qdisc: this.#busyQdisc(qdiscs, link),
        });
      });
  }

  #filterSettings(): Pick<NetnsReport, "legacyChains" | "ignoresPing"> {
    const { netns } = this.#spec;
    const family = familyOf(this.#round.probes[0]?.address ?? "");
    const [ignoresPing] = readProcFiles(netns, [filterFiles[family].ping]);
    // Read both families, because a tunnel packet's can differ from the probe's.
    const legacyChains = ([4, 6] as const).flatMap((family) => {
      const tables = readProcFiles(netns, [filterFiles[family].tables]).join().match(/\S+/g) ?? [];
      return tables.flatMap((table) =>
        activeLegacyHooks(netns, family, table).map((hook) => ({ family, table, hook })),
      );
    });
    return { legacyChains, ignoresPing: ignoresPing === "1" };
  }

  #filters(
    qdiscs: readonly rtnetlink.Qdisc[],
    link: rtnetlink.Link,
    links: readonly rtnetlink.Link[],
    elapsedMs: number,
  ): TraceLink["filters"] {
    return qdiscs
      .filter((qdisc) => qdisc.link === link.index && qdisc.handle !== 0)
      .flatMap((qdisc) => {
        const hasDropped = qdisc.isIngress && this.#busyQdisc([qdisc], link) !== undefined;
        // The fast path never handles the first packets of a connection.
        const filters = rtnetlink.listFilters(this.#socket, qdisc).filter((one) => !isFastPathFilter(one));
        return filters.map(({ parent, priority, kind, action }) => {
          const target = links.find(({ index }) => index === action?.redirectTo);
          // An ifb link shapes packets and then returns them to their path.
          const isShaping = target?.kind !== undefined && rtnetlink.kindName(target.kind) === "ifb";
          const effect =
            action?.redirectTo === undefined
              ? "drop"
              : `mirred redirect to ${target?.name ?? "a deleted link"}`;
          const isOpaque = kind === "bpf" && action === undefined;
          const hasConsumed = action ? action.idleMs <= elapsedMs && !isShaping : isOpaque && hasDropped;
          return {
            parent,
            text: `${parent} pref ${priority} ${kind}${action ? ` ${effect}` : ""}`,
            hasConsumed,
            isOpaque,
          };
        });
      })
      .filter(({ hasConsumed, isOpaque }) => hasConsumed || isOpaque)
      .slice(0, limits.items);
  }

  /** Finds a user-configured qdisc on the link that dropped or delayed packets during the trace. */
  #busyQdisc(qdiscs: readonly rtnetlink.Qdisc[], { index }: rtnetlink.Link): TraceLink["qdisc"] {
    return qdiscs
      .filter(({ link, handle }) => link === index && handle !== 0)
      .map(({ kind, handle, drops, queued }) => {
        const before = this.#qdiscs.find((one) => one.link === index && one.handle === handle);
        return { kind, packets: Math.max(0, drops - (before?.drops ?? 0)) + queued };
      })
      .find(({ packets }) => packets > 0);
  }

  #listeners(traceEvents: readonly TraceEvent[]): NetnsReport["listeners"] {
    const { protocol, port } = this.#round;
    if (protocol === "icmp") return undefined;
    const ports = new Set([
      port ?? 0,
      ...traceEvents.flatMap(({ direction, layer, destinationPort }) =>
        direction === "forward" && layer === "inner" ? (destinationPort ?? []) : [],
      ),
    ]);
    try {
      return listListeners(this.#spec.netns, protocol, [...ports])
        ?.toSorted((a, b) => Number(ports.has(b.port)) - Number(ports.has(a.port)))
        .slice(0, limits.items);
    } catch (error) {
      if (isKernelError(error, "ENOENT", "EPROTONOSUPPORT")) return undefined; // the kernel has no sock_diag
      throw error;
    }
  }
}

/** Returns the name of a container veth's peer, if the peer is in the host namespace. */
export function hostEndOf(link: rtnetlink.Link, hostLinks: readonly rtnetlink.Link[]): string | undefined {
  if (link.kind?.kind !== "veth" || link.lowerNetnsId === undefined) return undefined;
  return hostLinks.find(({ index, lower }) => index === link.lower && lower === link.index)?.name;
}

function nameOf(links: readonly rtnetlink.Link[], index: number | undefined): string | undefined {
  return links.find((link) => link.index === index)?.name;
}

function networkOf(link: rtnetlink.Link): string | undefined {
  return isOwnLink(link) ? /^weft network (.+)$/.exec(link.alias ?? "")?.[1] : undefined;
}

function vniOf(link: rtnetlink.Link): number | undefined {
  return link.kind?.kind === "vxlan" && isOwnLink(link) ? link.kind.id : undefined;
}
