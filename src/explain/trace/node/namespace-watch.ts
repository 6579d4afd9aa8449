import { longestMessage } from "../../../cluster/index.ts";
import type { TunnelPorts } from "../../../drivers/index.ts";
import { inNetnsAt, isKernelError, isOwnTable, traceTablePrefix } from "../../../kernel/index.ts";
import {
  MulticastSocket,
  NETLINK_NETFILTER,
  NetlinkSocket,
  nftables,
} from "../../../kernel/netlink/index.ts";
import type { RuleMatch, Sighting } from "../evidence.ts";
import type { Round } from "../questions.ts";
import { type Mark, markChain, marksFor, markTable } from "./marks.ts";
import { sightingsOf } from "./sightings.ts";

/** A container with NET_ADMIN can let the kernel trace all its packets. A watch reads no more than so many events. */
const mostEvents = 20_000;

/**
 * Marks the probes in one network namespace, and collects the kernel's events. Its tables belong to its socket, so the kernel deletes
 * them even if this process is killed.
 */
export class NamespaceWatch {
  readonly #socket: NetlinkSocket;
  readonly #events: MulticastSocket;
  readonly #table: string;
  /** The marks by the family and the handle of their rules. */
  readonly #marks = new Map<string, Mark>();
  /** The rules of the chains that events have named. */
  readonly #chains = new Map<string, readonly nftables.Rule[]>();

  /** `host` is set for the host's own namespace, which has bridges and may have tunnels. Throws KernelError; then nothing is left. */
  constructor(netns: string, round: Round, host?: { readonly tunnels: TunnelPorts | undefined }) {
    this.#table = traceTablePrefix + round.id.slice(0, 12);
    this.#socket = inNetnsAt(netns, () => NetlinkSocket.open(NETLINK_NETFILTER));
    try {
      const add = (family: nftables.TableFamily, devices?: readonly string[]) =>
        this.#addTable(
          family,
          marksFor(round, family, family === "bridge" ? undefined : host?.tunnels),
          devices,
        );
      const devices = filteredDevices(this.#socket);
      add("inet");
      if (host !== undefined) add("bridge");
      if (devices.length > 0) add("netdev", devices);
      this.#events = inNetnsAt(netns, () =>
        MulticastSocket.open(NETLINK_NETFILTER, [nftables.NFNLGRP_NFTRACE]),
      );
    } catch (error) {
      this.#socket.close();
      throw error;
    }
  }

  /** Returns the sightings so far. With `isVerbose`, they have all rules, and otherwise only those that decide. Throws KernelError. */
  sightings(
    linkName: (index: number | undefined) => string | undefined,
    isVerbose: boolean,
  ): readonly Sighting[] {
    const events: nftables.TraceEvent[] = [];
    for (const message of this.#events.drain()) {
      const event = nftables.decodeTraceEvent(message);
      if (event !== undefined && events.push(event) > mostEvents)
        throw new Error("the kernel traces too many other packets there");
    }
    return sightingsOf(events, {
      table: this.#table,
      markOf: ({ family, handle }) => this.#marks.get(`${family} ${handle}`),
      matchOf: (event) => this.#matchOf(event, isVerbose),
      linkName,
    });
  }

  /** Deletes the tables. Never rejects. */
  async close(): Promise<void> {
    this.#events.close();
    await this.#socket.closeSlowly().catch(() => {}); // the descriptor is closed anyway
  }

  #addTable(family: nftables.TableFamily, marks: readonly Mark[], devices?: readonly string[]): void {
    const name = { family, table: this.#table };
    try {
      nftables.commit(
        this.#socket,
        nftables.createTable(markTable(name, marks, devices), { exclusive: true }),
      );
    } catch (error) {
      // A kernel without this family has no rules of it, and a link may have gone. The trace only sees less then.
      if (family !== "inet" && isKernelError(error, "EOPNOTSUPP", "EAFNOSUPPORT", "ENOENT")) return;
      throw error;
    }
    for (const [at, { handle }] of nftables.listRules(this.#socket, name, markChain).entries()) {
      const mark = marks[at];
      if (mark !== undefined) this.#marks.set(`${family} ${handle}`, mark);
    }
  }

  #matchOf(event: nftables.TraceEvent, isVerbose: boolean): RuleMatch | undefined {
    const { family, table, chain, type, handle, verdict } = event;
    const isShown = verdict === "drop" || verdict === "queue" || isVerbose;
    const mayBeForeignNat = type === "rule" && verdict === "accept" && !isOwnTable(table);
    if (type === "return" || !(isShown || mayBeForeignNat)) return undefined;
    const text = type === "policy" ? `policy ${verdict}` : this.#ruleText(event).slice(0, longestMessage);
    if (!isShown && !/nat to|NAT|masquerade|redir/i.test(text)) return undefined;
    return {
      table: `${family} ${table}`,
      chain,
      handle: type === "policy" ? undefined : handle,
      verdict,
      text,
    };
  }

  #ruleText({ family, table, chain, handle }: nftables.TraceEvent): string {
    const [name, key] = [{ family, table }, `${family} ${table} ${chain}`];
    const elementsOf = (set: string) =>
      nftables
        .listSets(this.#socket, name)
        .filter((one) => one.set === set)
        .flatMap((one) => nftables.listElements(this.#socket, one, one.type));
    try {
      const rules = this.#chains.get(key) ?? nftables.listRules(this.#socket, name, chain);
      this.#chains.set(key, rules);
      const rule = rules.find((one) => Number(one.handle) === handle);
      return rule === undefined ? "a rule that is gone now" : nftables.ruleText(rule, elementsOf);
    } catch {
      return "a rule that weft cannot read"; // its table, chain and handle still name it
    }
  }
}

/** Returns the links on which other rules see packets before the hook `prerouting`. */
function filteredDevices(socket: NetlinkSocket): readonly string[] {
  const chains = nftables.listAllChains(socket).filter(({ table }) => !table.startsWith(traceTablePrefix));
  return [...new Set(chains.flatMap(({ hook }) => (hook?.hook === "ingress" ? (hook.devices ?? []) : [])))];
}
