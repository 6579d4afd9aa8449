import { deepEqual, type Family, familyOf, type IpAddress } from "../../core/index.ts";
import { hostNetns, type KernelObject, type NetnsRef, type SlotList } from "../../linux/kernel/index.ts";
import { nftables } from "../../linux/kernel/netlink/index.ts";
import { roundRobinSlots, slotsByKey, stableSlots } from "./slots.ts";
import {
  type BalancerTable,
  boundTables,
  byClient,
  chainFor,
  exposedTables,
  meshTables,
  vipTables,
} from "./tables.ts";
import {
  type BalancerTarget,
  type OpenMeshPort,
  targetPortOf,
  type VirtualService,
} from "./virtual-service.ts";

/** The backends of a VIP, in slot order. All sandboxes on the network share one instance. */
export interface VipSlots {
  readonly addresses: readonly IpAddress[];
  readonly list: SlotList;
}

/** Assigns a VIP's slots to the targets of its address family. Returns `previous` itself if nothing changes. */
export function assignSlots(
  vip: IpAddress,
  targets: readonly BalancerTarget[],
  previous?: VipSlots,
): VipSlots {
  const addresses = stableSlots(previous?.addresses ?? [], inFamily(familyOf(vip), targets));
  if (previous !== undefined && deepEqual(previous.addresses, addresses)) return previous;
  return { addresses, list: slotList(vipTables[familyOf(vip)], [vip], addresses) };
}

/** Plans the rules that balance a VIP across its slots in a sandbox. */
export function planVip(netns: NetnsRef, vip: IpAddress, { list }: VipSlots): readonly KernelObject[] {
  return serviceObjects(netns, vipTables[familyOf(vip)], list);
}

/** Plans a VIP with session affinity, which treats the whole sandbox as one client with a single backend. */
export function planPinnedVip(
  netns: NetnsRef,
  vip: IpAddress,
  targets: readonly BalancerTarget[],
): readonly KernelObject[] {
  const table = vipTables[familyOf(vip)];
  return serviceObjects(
    netns,
    table,
    slotList(table, [vip], slotsByKey([netns], inFamily(familyOf(vip), targets))),
  );
}

/** Plans the rules that balance a VIP for host processes. `client` uniquely identifies the host. */
export function planExposedVip(
  vip: IpAddress,
  balance: VirtualService["balance"],
  targets: readonly BalancerTarget[],
  client: string,
): readonly KernelObject[] {
  const table = exposedTables[familyOf(vip)];
  const sameFamily = inFamily(familyOf(vip), targets);
  const slots = balance === "client" ? slotsByKey([client], sameFamily) : roundRobinSlots(sameFamily);
  return serviceObjects(hostNetns, table, slotList(table, [vip], slots));
}

const clientKeys = Array.from({ length: byClient.slots }, (_, slot) => String(slot));

/**
 * Plans the rules that balance a published port across the targets in `family`. Without a `hostAddress`, they
 * match every local address.
 */
export function planMeshPort(
  family: Family,
  { protocol, hostAddress, hostPort, ...target }: OpenMeshPort,
  balance: VirtualService["balance"],
  targets: readonly BalancerTarget[],
): readonly KernelObject[] {
  const sameFamily = inFamily(family, targets);
  const isByClient = balance === "client" && sameFamily.length > 1;
  const slots = isByClient ? slotsByKey(clientKeys, sameFamily) : roundRobinSlots(sameFamily);
  const chain = isByClient ? byClient.chain : chainFor(slots.length);
  const table = hostAddress === undefined ? meshTables[family] : boundTables[family];
  const key = hostAddress === undefined ? [protocol, hostPort] : [hostAddress, protocol, hostPort];
  const ports = new Map(sameFamily.map((one) => [one.address, targetPortOf(target, one)]));
  return serviceObjects(hostNetns, table, slotList(table, key, slots, ports), chain);
}

function inFamily(family: Family, targets: readonly BalancerTarget[]): readonly BalancerTarget[] {
  return targets.filter(({ address }) => familyOf(address) === family);
}

function slotList(
  { family, table, sets }: BalancerTable,
  key: SlotList["key"],
  slots: readonly IpAddress[],
  ports?: ReadonlyMap<IpAddress, number>,
): SlotList {
  const elements = slots.map((address, slot) => {
    const port = ports?.get(address);
    return { key: [...key, slot], data: port === undefined ? [address] : [address, port] };
  });
  return { family, table, set: "slots", type: sets.slots, key, elements };
}

function serviceObjects(
  netns: NetnsRef,
  definition: BalancerTable,
  list: SlotList,
  chain = chainFor(list.elements.length),
): readonly KernelObject[] {
  const { family, table, sets } = definition;
  const element = { key: list.key, data: nftables.goTo(chain) };
  return [
    { kind: "nft-table", netns, definition },
    ...(list.elements.length === 0 ? [] : [{ kind: "nft-slots", netns, list } as const]),
    { kind: "nft-element", netns, family, table, set: "services", type: sets.services, element },
  ];
}
