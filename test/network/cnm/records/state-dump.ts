import { type Id, shortId } from "../../../../src/core/index.ts";
import {
  type FoundObject,
  hostNetns,
  type KernelObject,
  type NetnsRef,
} from "../../../../src/linux/kernel/index.ts";
import type { ResourceObject } from "../../../../src/linux/reconciler/index.ts";
import type { JournalEntry } from "../../../../src/linux/reconciler/journal.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "../../../../src/network/cnm/index.ts";
import type { PortsSpec } from "../../../../src/network/cnm/plans/ports/reserved-ports.ts";
import type { ForwardingSpec } from "../../../../src/network/cnm/plans/resolver/resolver.ts";
import { hostLinkName } from "../../../../src/network/drivers/bridge/plan.ts";
import { formatHostPort } from "../../../../src/network/ports/index.ts";
import { formatSocketAddress } from "../../../../src/network/ports/port-binding.ts";
import type { World } from "../world.ts";

/** Host sysctls included in the state dump. */
const watchedSysctls = [
  "net/ipv4/ip_forward",
  "net/ipv4/conf/all/accept_redirects",
  "net/ipv6/conf/all/forwarding",
];

/** Replaces IDs, MAC addresses and paths with stable names, even for deleted objects. */
export class StableNames {
  readonly #names = new Map<string, string>();

  /** Registers names for all current records. */
  learn(world: World): void {
    for (const { id, name } of records<NetworkRecord>(world, "networks/")) {
      this.#names.set(`br-${shortId(id)}`, `br-${name}`);
      this.#learnId(id, name);
    }
    for (const { id, name, macAddress } of records<EndpointRecord>(world, "endpoints/")) {
      this.#names.set(hostLinkName(id), `veth-${name}`);
      if (macAddress !== undefined) this.#names.set(macAddress, `mac-${name}`);
      this.#learnId(id, name);
    }
    for (const { id, containerId } of records<SandboxRecord>(world, "sandboxes/")) {
      this.#names.set(world.paths.netns(id), containerId);
      this.#learnId(id, containerId);
    }
  }

  #learnId(id: Id, name: string): void {
    this.#names.set(id, name);
    this.#names.set(shortId(id), `id-${name}`);
  }

  /** Returns `text` with IDs, MAC addresses and paths replaced by names. */
  in(text: string): string {
    let named = text;
    const maxFirst = [...this.#names].sort(([a], [b]) => b.length - a.length);
    for (const [real, name] of maxFirst) named = named.replaceAll(real, name);
    return named.replaceAll(/\b([0-9a-f]{2}:){5}[0-9a-f]{2}\b/g, "another-mac");
  }

  /** Maps a name back to its ID, MAC address or path. */
  real(name: string): string {
    // If a name was reused, only the most recent object still exists.
    return [...this.#names].findLast(([, known]) => known === name)?.[0] ?? name;
  }
}

/** Returns all records under a store key prefix. */
export function records<R>(world: World, dir: string): readonly R[] {
  return [...world.bare.store.range(dir)].map(({ value }) => value as R); // the prefix implies the type
}

/** Dumps the test host's kernel objects, store records and in-process resources as sorted lines. */
export async function dumpState(world: World, names = new StableNames()): Promise<readonly string[]> {
  names.learn(world);
  const lines = [...(await kernelLines(world)), ...recordLines(world), ...resourceLines(world)];
  return lines.map((line) => names.in(line)).sort();
}

export async function kernelLines(world: World): Promise<readonly string[]> {
  const { netnsDir, fileDir } = world.paths;
  const sysctl = (key: string): KernelObject => ({ kind: "sysctl", netns: hostNetns, key, value: "" });
  const found = await world.bare.kernel.read({
    namespaces: [hostNetns],
    netnsDir,
    fileDir,
    lookUp: watchedSysctls.map(sysctl),
  });
  return found.flatMap((one) => lineOf(one.object, found, world));
}

function lineOf(object: KernelObject, found: readonly FoundObject[], world: World): string[] {
  switch (object.kind) {
    case "netns":
      return [`netns ${object.netns}`];
    case "file":
      return [`file ${fileLine(object.path, object.content, world)}`];
    case "link":
      return linkLine(object, found);
    case "address":
      return object.address.startsWith("fe80:") || object.link === "lo"
        ? [] // kernel-assigned
        : [`address ${at(object.netns)}${object.link} ${object.address}`];
    case "route": {
      const via = object.gateway === undefined ? "" : ` by ${object.gateway}`;
      return [`route ${at(object.netns)}${object.destination}${via} on ${object.link}`];
    }
    case "nft-table":
      return [`nft ${at(object.netns)}table ${object.definition.family} ${object.definition.table}`];
    case "nft-element": {
      const { key, data } = object.element;
      const value = data === undefined ? "" : ` -> ${JSON.stringify(data)}`;
      return [`nft ${at(object.netns)}${object.set} ${key === "*" ? key : key.join(" . ")}${value}`];
    }
    case "nft-slots":
      return object.list.elements.map(
        ({ key, data }) => `nft ${at(object.netns)}slots ${[...key].join(" . ")} -> ${JSON.stringify(data)}`,
      );
    case "sysctl":
      return [`sysctl ${object.key} = ${object.value}`];
    default:
      return []; // shown on the link's line
  }
}

function at(netns: NetnsRef): string {
  return netns === hostNetns ? "" : `${netns} `;
}

function linkLine(link: KernelObject & { readonly kind: "link" }, found: readonly FoundObject[]): string[] {
  const { netns, name, spec } = link;
  if (name === "lo" || isVethPeer(netns, name, found)) return [];
  const peer = spec.type === "veth" ? spec.peer : undefined;
  const ups = [isUp(netns, name, found), peer === undefined || isUp(peer.netns, peer.name, found)];
  const fields = [
    describeKind(link),
    ups.every((up) => up) ? "up" : "down",
    `mtu ${link.mtu ?? 1500}`,
    ...portOf(netns, name, found),
    ...(link.alias === undefined ? [] : [JSON.stringify(link.alias)]),
  ];
  return [`link ${at(netns)}${name} ${fields.join(", ")}`];
}

function describeKind({ spec, mac }: KernelObject & { readonly kind: "link" }): string {
  switch (spec.type) {
    case "moved":
      return "adopted";
    case "veth":
      return `veth to ${spec.peer.netns} ${spec.peer.name} ${spec.peer.mac}`;
    case "vlan":
      return `vlan ${spec.id} on ${spec.parent}`;
    case "macvlan":
      // In passthru mode the link inherits its parent's MAC address, which varies between runs.
      return `macvlan ${spec.mode} on ${spec.parent}${spec.mode === "passthru" ? "" : ` ${mac}`}`;
    case "ipvlan":
      return `ipvlan ${spec.mode} ${spec.flag} on ${spec.parent}`;
    default:
      return spec.type;
  }
}

function isUp(netns: NetnsRef, name: string, found: readonly FoundObject[]): boolean {
  return found.some(({ object }) => object.kind === "up" && object.netns === netns && object.link === name);
}

function portOf(netns: NetnsRef, name: string, found: readonly FoundObject[]): string[] {
  return found.flatMap(({ object }) =>
    object.kind === "port" && object.netns === netns && object.link === name
      ? [`in ${object.master}${object.hairpin ? " hairpin" : ""}${object.isolated ? " isolated" : ""}`]
      : [],
  );
}

function isVethPeer(netns: NetnsRef, name: string, found: readonly FoundObject[]): boolean {
  return found.some(
    ({ object }) =>
      object.kind === "link" &&
      object.spec.type === "veth" &&
      object.spec.peer.netns === netns &&
      object.spec.peer.name === name,
  );
}

/** Formats a file as a single line, omitting boilerplate. */
function fileLine(path: string, content: string, world: World): string {
  const constant = /^(127\.0\.0\.1|::1|fe00::|ff0[02]::\d?|# Generated by weft\.)(\t.*)?$/;
  const lines = content.split("\n").filter((line) => line !== "" && !constant.test(line));
  const short = path.slice(world.paths.fileDir.length + 1);
  return [short, ...lines.map((line) => line.replaceAll("\t", " "))].join(" | ");
}

function recordLines(world: World): string[] {
  return [
    ...records<NetworkRecord>(world, "networks/").map(networkLine),
    ...records<EndpointRecord>(world, "endpoints/").map(endpointLine),
    ...records<SandboxRecord>(world, "sandboxes/").map(({ containerId, state, bindings }) =>
      [`record sandbox ${containerId} ${state}`, ...bindings.map(formatHostPort)].join(", "),
    ),
    ...[...world.bare.store.range("ipam/")].map(({ key, value }) => {
      const { owner, kind } = value as { owner: string; kind: string }; // written by src/network/ipam/ledger.ts
      return `lease ${key.slice(key.lastIndexOf("/") + 1)} ${kind} of ${owner}`;
    }),
    ...records<JournalEntry>(world, "journal/").map(({ object, previous }) => {
      const what = object.kind === "sysctl" ? object.key : objectName(object);
      const was = previous === null ? "nothing" : previous.kind === "sysctl" ? previous.value : "there";
      return `journal ${what} was ${was}`;
    }),
  ];
}

function objectName(object: KernelObject): string {
  if (object.kind === "address") return `address ${object.link} ${object.address}`;
  if (object.kind === "port") return `port ${object.link} in ${object.master}`;
  return object.kind === "up" ? `up ${object.link}` : object.kind;
}

function networkLine({ name, driver, state, pools, configOnly, configFrom }: NetworkRecord): string {
  const subnets = pools.map(({ pool, gateway }) => `${pool} gateway ${gateway ?? "none"}`);
  const config = [
    ...(configOnly ? ["settings only"] : []),
    ...(configFrom === undefined ? [] : [`from ${configFrom}`]),
  ];
  return [`record network ${name} ${driver} ${state}`, ...config, ...subnets].join(", ");
}

function endpointLine({ name, network, state, addresses, join }: EndpointRecord): string {
  const where = join === undefined ? [] : [`in ${join.sandbox} as ${join.ifname || "nothing"}`];
  const own = addresses.map(({ address }) => address);
  const progress = state === "connected" || state === "disconnected" ? "ready" : state;
  return [`record endpoint ${network} ${name} ${progress}`, ...own, ...where].join(", ");
}

function resourceLines(world: World): string[] {
  return world.resources.all.map((object) => `held ${resourceLine(object)}`);
}

function resourceLine({ type, id, spec }: ResourceObject): string {
  switch (type) {
    case "dns-name": {
      // These fields are written by resolver.ts.
      const { network, names, addresses } = spec as {
        network: string;
        names: string[];
        addresses: string[];
      };
      return `names ${names.join(" ")} in ${network}: ${addresses.join(" ")}`;
    }
    case "dns-view": {
      const { networks } = spec as { networks: { name: string }[] };
      return `view of ${id}: ${networks.map(({ name }) => name).join(" ") || "nothing"}`;
    }
    case "dns-forward": {
      const { servers } = spec as ForwardingSpec; // as above
      const list = servers.map(
        ({ address, netns }) => `${address} from ${netns === hostNetns ? "the host" : "inside"}`,
      );
      return `upstreams of ${id}: ${list.join(" ") || "none"}`;
    }
    case "host-ports": {
      const { forwards } = spec as PortsSpec; // see reserved-ports.ts
      return `ports of ${id}: ${forwards.map((one) => `${formatHostPort(one)} to ${formatSocketAddress(one.target, one.port)}`).join(" ")}`;
    }
    default:
      return `listener of ${id}`;
  }
}
