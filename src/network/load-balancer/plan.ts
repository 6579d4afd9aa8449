import { type Family, familyOf, type IpAddress } from "../../core/index.ts";
import { hostNetns, type KernelObject, type NetnsRef } from "../../linux/kernel/index.ts";
import { nftables } from "../../linux/kernel/netlink/index.ts";
import { roundRobinSlots, slotsByKey } from "./slots.ts";
import {
  type BalancerTable,
  boundTables,
  byClient,
  chainFor,
  exposedTables,
  meshTables,
  vipTables,
} from "./tables.ts";
import type { BalancerTarget, OpenMeshPort, VirtualService } from "./virtual-service.ts";

/**
 * Plans the rules in `netns` (a sandbox or the host) that balance a VIP across targets of the same address
 * family. `client` uniquely identifies the namespace in the cluster.
 */
export function planVip(
  netns: NetnsRef,
  vip: IpAddress,
  balance: VirtualService["balance"],
  targets: readonly BalancerTarget[],
  client: string = netns,
): readonly KernelObject[] {
  const family = familyOf(vip);
  const sameFamily = targets.filter(({ address }) => familyOf(address) === family);
  // For session affinity, treat the whole sandbox as one client and pin it to a single backend.
  const slots = balance === "client" ? slotsByKey([client], sameFamily) : roundRobinSlots(sameFamily);
  return serviceObjects(
    netns,
    netns === hostNetns ? exposedTables[family] : vipTables[family],
    [vip],
    chainFor(slots.length),
    slots.map((address) => [address]),
  );
}

const clientKeys = Array.from({ length: byClient.slots }, (_, slot) => String(slot));

/**
 * Plans the rules that balance a published port across the targets in `family`. Without a `hostAddress`, they
 * match every local address.
 */
export function planMeshPort(
  family: Family,
  { protocol, hostAddress, hostPort, port }: OpenMeshPort,
  balance: VirtualService["balance"],
  targets: readonly BalancerTarget[],
): readonly KernelObject[] {
  const sameFamily = targets.filter(({ address }) => familyOf(address) === family);
  const isByClient = balance === "client" && sameFamily.length > 1;
  const slots = isByClient ? slotsByKey(clientKeys, sameFamily) : roundRobinSlots(sameFamily);
  const chain = isByClient ? byClient.chain : chainFor(slots.length);
  return serviceObjects(
    hostNetns,
    hostAddress === undefined ? meshTables[family] : boundTables[family],
    hostAddress === undefined ? [protocol, hostPort] : [hostAddress, protocol, hostPort],
    chain,
    slots.map((address) => [address, port]),
  );
}

type Fields = readonly (string | number)[];

function serviceObjects(
  netns: NetnsRef,
  definition: BalancerTable,
  key: Fields,
  chain: string,
  slots: readonly Fields[],
): readonly KernelObject[] {
  const { family, table, sets } = definition;
  const member = (set: "services" | "slots", element: nftables.SetElement): KernelObject => ({
    kind: "nft-element",
    netns,
    family,
    table,
    set,
    type: sets[set],
    element,
  });
  return [
    { kind: "nft-table", netns, definition },
    ...slots.map((data, slot) => member("slots", { key: [...key, slot], data })),
    member("services", { key, data: nftables.goTo(chain) }),
  ];
}
