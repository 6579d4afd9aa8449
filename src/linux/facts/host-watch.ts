import { Events, runAll, type WeftError } from "../../core/index.ts";
import {
  deletionLinkGroup,
  fdbIdentity,
  hostNetns,
  type Identity,
  inNetns,
  ipsecPolicyIdentity,
  ipsecReqid,
  ipsecStateIdentity,
  isKernelError,
  isNftFamily,
  isOwnTable,
  linkGroup,
  neighborIdentity,
  openNetns,
  protocolNumber,
  sys,
  unlessErrno,
} from "../kernel/index.ts";
import {
  type MonitorEvent,
  NETLINK_NETFILTER,
  NETLINK_ROUTE,
  NETLINK_XFRM,
  type NetlinkMessage,
  NetlinkMonitor,
  NetlinkSocket,
  nftables,
  rtnetlink,
  xfrm,
} from "../kernel/netlink/index.ts";

/** An nftables transaction committed by another process. */
export interface ForeignRules {
  readonly change: "rules";
  /** The distinct tables that the transaction changed. */
  readonly tables: readonly nftables.TableName[];
  /** Whether any of the tables belongs to weft. */
  readonly ours: boolean;
  /** Whether any non-weft table, chain or rule changed, as opposed to only set elements. */
  readonly chains: boolean;
  /** Name of the thread that made the change, at most 15 bytes. */
  readonly program: string;
}

/** Coalesces nftables notifications into one change per transaction. */
class RuleSetChanges {
  #tables = new Map<string, nftables.TableName>();
  #ours = false;
  #chains = false;

  /** Returns one change per completed transaction, and buffers any incomplete transaction. */
  from(messages: readonly NetlinkMessage[]): readonly ForeignRules[] {
    const changes: ForeignRules[] = [];
    for (const message of messages) {
      const touched = nftables.notifiedTable(message);
      if (touched !== undefined) {
        this.#note(touched);
        continue;
      }
      const end = nftables.decodeGeneration(message);
      if (end !== undefined) changes.push(...this.#finish(end.process));
    }
    return changes;
  }

  /** Discards any incomplete transaction. */
  reset(): void {
    this.#tables = new Map();
    this.#ours = false;
    this.#chains = false;
  }

  #note({ family, table, what }: nftables.TouchedTable): void {
    this.#tables.set(`${family} ${table}`, { family, table });
    if (isOwnTable(table) && isNftFamily(family)) this.#ours = true;
    else if (what === "table" || what === "chain" || what === "rule") this.#chains = true;
  }

  #finish(program: string): readonly ForeignRules[] {
    const tables = [...this.#tables.values()];
    const change = { change: "rules", tables, ours: this.#ours, chains: this.#chains, program } as const;
    this.reset();
    return tables.length === 0 ? [] : [change];
  }
}

/** An external change to the host that affects weft. */
export type HostChange =
  | ForeignRules
  /** Names of weft links that were removed, went down, or lost an address, route or other setting. */
  | { readonly change: "links"; readonly links: readonly string[] }
  /**
   * Names of non-weft links that were added, removed, or changed in a way that affects their subinterfaces.
   * Also includes links that gained or lost a default route. Empty if only routing rules changed.
   */
  | { readonly change: "other links"; readonly links: readonly string[] }
  /**
   * Deleted neighbor entries, FDB entries, and IPsec states and policies that belong to weft. Includes weft's
   * own deletions, because the kernel doesn't report who deleted an entry.
   */
  | { readonly change: "entries"; readonly entries: readonly Identity[] }
  /** Forwarding was disabled, globally or on a link. */
  | { readonly change: "forwarding" }
  /** Anything may have changed: notifications were lost, or IPsec states or policies were flushed. */
  | { readonly change: "unknown" }
  /** The watch failed and will report no more changes. */
  | { readonly change: "ended"; readonly error: WeftError };

const { decodeAddress, decodeFdbEntry, decodeLink, decodeNeighbor, decodeRoute, getLink } = rtnetlink;
const multicastGroups = [
  rtnetlink.RTNLGRP_LINK,
  rtnetlink.RTNLGRP_IPV4_IFADDR,
  rtnetlink.RTNLGRP_IPV6_IFADDR,
  rtnetlink.RTNLGRP_IPV4_ROUTE,
  rtnetlink.RTNLGRP_IPV6_ROUTE,
  rtnetlink.RTNLGRP_IPV4_RULE,
  rtnetlink.RTNLGRP_IPV6_RULE,
  rtnetlink.RTNLGRP_NEIGH,
  rtnetlink.RTNLGRP_IPV4_NETCONF,
  rtnetlink.RTNLGRP_IPV6_NETCONF,
];

/** Large enough for the notification burst when hundreds of links are deleted together. */
const defaultReceiveBufferBytes = 16 * 1024 * 1024;

/**
 * Watches for external changes to the host: nftables rules, weft's links and their potential parents, weft's
 * IPsec states and policies, and forwarding being disabled. Uses netlink notifications rather than polling.
 *
 * Most of this process's own changes are filtered out: the calling thread's nftables transactions, link
 * setup, and anything on a link that weft is deleting. Changes to an existing link, such as a new MTU, are
 * still reported.
 *
 * Only changes after the watch opens are reported, so read the host state afterward to catch earlier ones.
 * The watch doesn't keep the process alive.
 */
export class HostWatch {
  readonly events = new Events<HostChange>();
  readonly #rules: NetlinkMonitor;
  readonly #links: NetlinkMonitor;
  /** Undefined on a kernel without IPsec. */
  readonly #ipsec: NetlinkMonitor | undefined;
  /** Used to resolve the link indexes in notifications to names. */
  readonly #socket: NetlinkSocket;

  private constructor(
    rules: NetlinkMonitor,
    links: NetlinkMonitor,
    ipsec: NetlinkMonitor | undefined,
    socket: NetlinkSocket,
  ) {
    this.#rules = rules;
    this.#links = links;
    this.#ipsec = ipsec;
    this.#socket = socket;
    const changes = new RuleSetChanges();
    rules.subscribe((events) => {
      this.#report(changes.from(messagesOf(events)), events);
      if (events.some(({ kind }) => kind === "overrun")) changes.reset();
    });
    links.subscribe((events) => this.#report(this.#linkChanges(events), events));
    ipsec?.subscribe((events) => this.#report(ipsecChanges(events), events));
  }

  /**
   * Starts watching the namespace at `netnsPath`. Call this on the thread that modifies the host, because
   * only that thread's transactions are filtered out. `receiveBufferBytes` applies to each socket; see
   * {@link NetlinkMonitor}. Throws KernelError.
   */
  static open(netnsPath: string, receiveBufferBytes = defaultReceiveBufferBytes): HostWatch {
    using netns = sys.own(openNetns(netnsPath));
    const opened: (() => unknown)[] = [];
    try {
      const socket = inNetns(netns.fd, () => NetlinkSocket.open(NETLINK_ROUTE));
      opened.push(() => socket.close());
      const rules = watchRules(netns.fd, receiveBufferBytes);
      opened.push(() => rules.close());
      const ipsec = watchIpsec(netns.fd, receiveBufferBytes);
      opened.push(() => ipsec?.close());
      return new HostWatch(rules, watchLinks(netns.fd, receiveBufferBytes), ipsec, socket);
    } catch (error) {
      for (const close of opened) void close();
      throw error;
    }
  }

  /** Resolves once all changes so far have been reported. Rejects if the watch has stopped. */
  async flush(): Promise<void> {
    await Promise.all([this.#rules.flush(), this.#links.flush(), this.#ipsec?.flush()]);
  }

  /** Stops the watch. No further events are emitted. */
  async close(): Promise<void> {
    await runAll("close the watch", [
      // Close the monitors together, or one would keep delivering events while another closes.
      () => Promise.all([this.#rules.close(), this.#links.close(), this.#ipsec?.close()]),
      () => this.#socket.close(),
    ]);
  }

  #report(changes: readonly HostChange[], events: readonly MonitorEvent[]): void {
    for (const change of changes) this.events.emit(change);
    for (const event of events) {
      if (event.kind === "overrun") this.events.emit({ change: "unknown" });
      else if (event.kind === "failed") this.events.emit({ change: "ended", error: event.error });
    }
  }

  #linkChanges(events: readonly MonitorEvent[]): readonly HostChange[] {
    const links = new Set<string>();
    const others = new Set<string>();
    const entries = new Set<Identity>();
    let forwardingOff = false;
    // Cache link lookups, because a bridge going down can delete thousands of neighbors in one burst.
    const known = new Map<number, rtnetlink.Link | undefined>();
    const linkAt = (index: number) => {
      if (!known.has(index)) known.set(index, getLink(this.#socket, index));
      return known.get(index);
    };
    for (const message of messagesOf(events)) {
      if (rtnetlink.turnsForwardingOff(message)) forwardingOff = true;
      const entry = decodeFdbEntry(message) ?? decodeNeighbor(message);
      const index = entry?.link ?? decodeAddress(message)?.link ?? decodeRoute(message)?.link;
      try {
        // If the link is already gone, another message reports its removal.
        const link = index === undefined ? decodeLink(message) : linkAt(index);
        if (link === undefined || link.group === deletionLinkGroup) continue;
        if (entry !== undefined) {
          entries.add(identityOfEntry(link.name, entry));
          continue;
        }
        (link.group === linkGroup ? links : others).add(link.name);
        // Report the link's bridge too, since this port may connect it to the physical network.
        const master = link.group === linkGroup ? undefined : link.master;
        const bridge = master === undefined ? undefined : linkAt(master);
        if (bridge !== undefined) others.add(bridge.name);
      } catch (error) {
        if (!isKernelError(error)) throw error;
        return [{ change: "unknown" }];
      }
    }
    const rerouted = messagesOf(events).some((message) => rtnetlink.decodeRule(message) !== undefined);
    return [
      ...(links.size === 0 ? [] : [{ change: "links", links: [...links] } as const]),
      ...(others.size === 0 && !rerouted ? [] : [{ change: "other links", links: [...others] } as const]),
      ...(entries.size === 0 ? [] : [{ change: "entries", entries: [...entries] } as const]),
      ...(forwardingOff ? [{ change: "forwarding" } as const] : []),
    ];
  }
}

function identityOfEntry(link: string, entry: rtnetlink.FdbEntry | rtnetlink.Neighbor): Identity {
  return "owner" in entry
    ? fdbIdentity(hostNetns, link, entry.owner, entry)
    : neighborIdentity(hostNetns, link, entry.address);
}

function ipsecChanges(events: readonly MonitorEvent[]): readonly HostChange[] {
  const entries: Identity[] = [];
  for (const message of messagesOf(events)) {
    if (xfrm.isStateFlush(message) || xfrm.isPolicyFlush(message)) return [{ change: "unknown" }];
    const state = xfrm.deletedState(message, ipsecReqid);
    const policy = xfrm.deletedPolicy(message, ipsecReqid);
    if (state !== undefined) entries.push(ipsecStateIdentity(hostNetns, state));
    if (policy !== undefined) entries.push(ipsecPolicyIdentity(hostNetns, policy));
  }
  return entries.length === 0 ? [] : [{ change: "entries", entries }];
}

function messagesOf(events: readonly MonitorEvent[]) {
  return events.flatMap((event) => (event.kind === "message" ? [event.message] : []));
}

/** Returns the ID by which nftables notifications identify the calling thread. */
function ownThreadId(netnsFd: number) {
  using socket = inNetns(netnsFd, () => NetlinkSocket.open(NETLINK_NETFILTER));
  return nftables.queryGeneration(socket).pid;
}

function watchRules(netnsFd: number, receiveBufferBytes: number): NetlinkMonitor {
  const exceptThread = ownThreadId(netnsFd);
  const groups = [nftables.NFNLGRP_NFTABLES];
  const filter = { filter: "generations", exceptThread } as const;
  return NetlinkMonitor.open({
    netnsFd,
    family: NETLINK_NETFILTER,
    groups,
    filter,
    receiveBufferBytes,
  });
}

function watchLinks(netnsFd: number, receiveBufferBytes: number): NetlinkMonitor {
  return NetlinkMonitor.open({
    netnsFd,
    family: NETLINK_ROUTE,
    groups: multicastGroups,
    filter: {
      filter: "disturbed-links",
      group: linkGroup,
      deletionGroup: deletionLinkGroup,
      protocol: protocolNumber,
    },
    receiveBufferBytes,
  });
}

function watchIpsec(netnsFd: number, receiveBufferBytes: number): NetlinkMonitor | undefined {
  const groups = [xfrm.XFRMNLGRP_SA, xfrm.XFRMNLGRP_POLICY];
  return unlessErrno(["EPROTONOSUPPORT"], () =>
    NetlinkMonitor.open({
      netnsFd,
      family: NETLINK_XFRM,
      groups,
      receiveBufferBytes,
    }),
  );
}
