import { Events, runAll, type WeftError } from "../core/index.ts";
import {
  closeFd,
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
  neighbourIdentity,
  openNetns,
  protocolNumber,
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

/** An nftables transaction of another program. */
export interface ForeignRules {
  readonly change: "rules";
  /** Every table that the transaction changed, once. */
  readonly tables: readonly nftables.TableName[];
  /** Whether one of the tables is weft's own. */
  readonly ours: boolean;
  /** Whether tables, chains or rules of other programs changed, and not only elements of their sets. */
  readonly chains: boolean;
  /** Name of the thread that made the change, at most 15 bytes. */
  readonly program: string;
}

/** Combines the notifications of each transaction into one change. */
class RuleSetChanges {
  #tables = new Map<string, nftables.TableName>();
  #ours = false;
  #chains = false;

  /** Returns the transactions that end in these messages. The last one may continue in the next messages. */
  from(messages: readonly NetlinkMessage[]): readonly ForeignRules[] {
    const changes: ForeignRules[] = [];
    for (const message of messages) {
      const touched = nftables.notifiedTable(message);
      if (touched !== undefined) {
        this.#note(touched);
        continue;
      }
      const end = nftables.decodeNotification(message);
      if (end?.event === "generation") changes.push(...this.#finish(end.generation.process));
    }
    return changes;
  }

  /** Forgets a transaction whose end has not come. */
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

/** A change that another program made to the host and that matters to weft. */
export type HostChange =
  | ForeignRules
  /** Links of weft that were removed, went down, or lost an address, a route or another setting. By name. */
  | { readonly change: "links"; readonly links: readonly string[] }
  /**
   * Other links that appeared, disappeared, or changed in a way that matters to links built on them, and bridges that got or
   * lost a default route. By name.
   */
  | { readonly change: "other links"; readonly links: readonly string[] }
  /**
   * Neighbours and FDB entries that were deleted from weft's links, and deleted IPsec states and policies of weft. weft's
   * own deletions are among them, because the kernel does not tell who deleted an entry.
   */
  | { readonly change: "entries"; readonly entries: readonly Identity[] }
  /** Forwarding was turned off, on the host or on a link. */
  | { readonly change: "forwarding" }
  /**
   * Anything may have changed: the kernel dropped notifications, or a program deleted all IPsec states or policies at
   * once.
   */
  | { readonly change: "unknown" }
  /** No more changes will be reported. */
  | { readonly change: "ended"; readonly error: WeftError };

const { decodeAddress, decodeFdbEntry, decodeLink, decodeNeighbour, decodeRoute, getLink } = rtnetlink;
const multicastGroups = [
  rtnetlink.RTNLGRP_LINK,
  rtnetlink.RTNLGRP_IPV4_IFADDR,
  rtnetlink.RTNLGRP_IPV6_IFADDR,
  rtnetlink.RTNLGRP_IPV4_ROUTE,
  rtnetlink.RTNLGRP_IPV6_ROUTE,
  rtnetlink.RTNLGRP_NEIGH,
  rtnetlink.RTNLGRP_IPV4_NETCONF,
  rtnetlink.RTNLGRP_IPV6_NETCONF,
];

/**
 * Size of a receive buffer, in bytes. It has to hold the notifications about hundreds of links that are deleted at
 * once.
 */
const defaultReceiveBufferBytes = 16 * 1024 * 1024;

/**
 * Reports when another program changes the host's nftables rules, takes something from weft's links, changes links on
 * which weft's may be built, deletes weft's IPsec states or policies, or turns forwarding off. The kernel sends notifications; nothing is polled.
 *
 * Most changes of this process are not reported: nftables transactions of the calling thread, changes that complete a
 * link, and everything about links that weft is deleting. Changes to a link that stays, such as a new MTU, are
 * reported.
 *
 * The state at the beginning counts as correct. To find earlier changes, read the host after opening the watch. The
 * watch does not keep the process alive.
 */
export class HostWatch {
  readonly events = new Events<HostChange>();
  readonly #rules: NetlinkMonitor;
  readonly #links: NetlinkMonitor;
  /** Undefined on a kernel without IPsec. */
  readonly #ipsec: NetlinkMonitor | undefined;
  /** Finds the names of links that lost an address or a route. */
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
   * Begins to watch the namespace at `netnsPath`. Must be called on the thread that changes the host, because only that
   * thread's transactions are left out. `receiveBufferBytes` is the size of each receive buffer; see
   * {@link NetlinkMonitor}. Throws KernelError.
   */
  static open(netnsPath: string, receiveBufferBytes = defaultReceiveBufferBytes): HostWatch {
    const fd = openNetns(netnsPath);
    const opened: (() => unknown)[] = [];
    try {
      const socket = inNetns(fd, () => NetlinkSocket.open(NETLINK_ROUTE));
      opened.push(() => socket.close());
      const rules = watchRules(fd, receiveBufferBytes);
      opened.push(() => rules.close());
      const ipsec = watchIpsec(fd, receiveBufferBytes);
      opened.push(() => ipsec?.close());
      return new HostWatch(rules, watchLinks(fd, receiveBufferBytes), ipsec, socket);
    } catch (error) {
      for (const close of opened) void close();
      throw error;
    } finally {
      closeFd(fd);
    }
  }

  /** Resolves when all changes until now have been reported. Rejects when the watch has ended. */
  async flush(): Promise<void> {
    await Promise.all([this.#rules.flush(), this.#links.flush(), this.#ipsec?.flush()]);
  }

  /** Stops the watch. Nothing is reported from now on. */
  async close(): Promise<void> {
    await runAll("close the watch", [
      () => this.#socket.close(),
      () => this.#rules.close(),
      () => this.#links.close(),
      () => this.#ipsec?.close(),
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
    // A bridge that goes down loses thousands of neighbours at once.
    const known = new Map<number, rtnetlink.Link | undefined>();
    const linkAt = (index: number) => {
      if (!known.has(index)) known.set(index, getLink(this.#socket, index));
      return known.get(index);
    };
    for (const message of messagesOf(events)) {
      if (rtnetlink.turnsForwardingOff(message)) forwardingOff = true;
      const entry = decodeFdbEntry(message) ?? decodeNeighbour(message);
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
        // A new port may connect a bridge to the physical network, so its bridge is reported too.
        const master = link.group === linkGroup ? undefined : link.master;
        const bridge = master === undefined ? undefined : linkAt(master);
        if (bridge !== undefined) others.add(bridge.name);
      } catch (error) {
        if (!isKernelError(error)) throw error;
        return [{ change: "unknown" }];
      }
    }
    return [
      ...(links.size === 0 ? [] : [{ change: "links", links: [...links] } as const]),
      ...(others.size === 0 ? [] : [{ change: "other links", links: [...others] } as const]),
      ...(entries.size === 0 ? [] : [{ change: "entries", entries: [...entries] } as const]),
      ...(forwardingOff ? [{ change: "forwarding" } as const] : []),
    ];
  }
}

function identityOfEntry(link: string, entry: rtnetlink.FdbEntry | rtnetlink.Neighbour): Identity {
  return "owner" in entry
    ? fdbIdentity(hostNetns, link, entry.owner, entry)
    : neighbourIdentity(hostNetns, link, entry.address);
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

function watchRules(netnsFd: number, receiveBufferBytes: number): NetlinkMonitor {
  const socket = inNetns(netnsFd, () => NetlinkSocket.open(NETLINK_NETFILTER));
  try {
    const exceptThread = nftables.askGeneration(socket).pid;
    const groups = [nftables.NFNLGRP_NFTABLES];
    const filter = { filter: "generations", exceptThread } as const;
    return NetlinkMonitor.open({
      netnsFd,
      family: NETLINK_NETFILTER,
      groups,
      filter,
      receiveBufferBytes,
      background: true,
    });
  } finally {
    socket.close();
  }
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
    background: true,
  });
}

function watchIpsec(netnsFd: number, receiveBufferBytes: number): NetlinkMonitor | undefined {
  const groups = [xfrm.XFRMNLGRP_SA, xfrm.XFRMNLGRP_POLICY];
  try {
    return NetlinkMonitor.open({
      netnsFd,
      family: NETLINK_XFRM,
      groups,
      receiveBufferBytes,
      background: true,
    });
  } catch (error) {
    if (isKernelError(error, "EPROTONOSUPPORT")) return undefined;
    throw error;
  }
}
