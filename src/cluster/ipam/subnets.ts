import {
  addressFromBigInt,
  type Clock,
  compact,
  type Id,
  type IpAddress,
  newId,
  overlaps,
  type Prefix,
  parseAddress,
  rangeOf,
  WeftError,
} from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import { addressPrefix } from "../../linux/facts/index.ts";
import { checkName } from "../../network/cnm/index.ts";
import {
  checkOverlayMtu,
  checkOverlayOptions,
  mtuProblem,
  overlayOption,
  rejectMultipleSubnets,
  vniOf,
} from "../../network/drivers/index.ts";
import {
  type AddressPoolConfig,
  BuiltinAllocator,
  globalAddressSpace,
  globalIpv4Pools,
  isSizeOnly,
  type PoolConfig,
  parseAddressPools,
  parseNetworkConfig,
  uniqueLocalPool,
} from "../../network/ipam/index.ts";
import type { ManagerDeps } from "../feature.ts";
import { clusterIn } from "../records/cluster-records.ts";
import { draftTable } from "../records/plugin-records.ts";
import {
  type ClusterNetwork,
  type ClusterSubnet,
  clusterMtu,
  type NodeRecord,
  networkTable,
  nodeTable,
  retiredTable,
} from "../records/records.ts";
import type { ClusterNetworkRequest } from "./network-request.ts";
import { avoidNodePrefixes } from "./node-prefixes.ts";
import { putDraft } from "./orders.ts";

/** Inputs to automatic subnet allocation. */
export interface SubnetSource {
  /** The cluster ID, from which IPv6 subnets are derived. */
  readonly cluster: Id;
  /** Address pools for new networks. Defaults to {@link globalIpv4Pools}. */
  readonly pools: readonly AddressPoolConfig[];
}

/**
 * Range of starting points for VNI allocation. It stays clear of Docker Swarm, which counts up from 4096
 * (moby: daemon/libnetwork/drivers/overlay/ovmanager), because a VNI must be unique per host and UDP port.
 */
const startVnis = { first: 0x80_0000, count: 0x70_0000 } as const;

/** Creates a network from the cluster's address pools; see {@link createNetwork}. */
export function addNetwork(
  transaction: Transaction,
  { clock, random }: Pick<ManagerDeps, "clock" | "random">,
  request: ClusterNetworkRequest,
): ClusterNetwork {
  const { id: cluster, pools } = clusterIn(transaction);
  return createNetwork(transaction, newId(random), request, { cluster, pools }, clock);
}

/**
 * Creates a network record with a unique VNI and subnets. A network that needs plugins starts as a draft.
 * Throws INVALID_NAME, NETWORK_EXISTS, INVALID_IPAM_CONFIG, UNKNOWN_OPTION, INVALID_OPTION, POOL_OVERLAP or
 * POOLS_EXHAUSTED, in which case nothing is written.
 */
export function createNetwork(
  transaction: Transaction,
  id: Id,
  request: ClusterNetworkRequest,
  source: SubnetSource,
  clock: Clock,
): ClusterNetwork {
  const [networks, retired] = [networksAndDrafts(transaction), retiredTable.list(transaction)];
  const others = [...networks, ...retired];
  const nodes = nodeTable.list(transaction);
  const { name, driver = "overlay", internal, options, labels, configFrom, ipam } = request;
  checkName("network", name);
  if (networks.some((other) => other.name === name))
    throw new WeftError("NETWORK_EXISTS", `network with name ${name} already exists`);
  const configs = parseNetworkConfig({
    enableIpv4: true,
    enableIpv6: request.ipv6,
    subnets: request.subnets,
  });
  assertNotRetired(configs, retired);
  const vni = driver === "overlay" ? chooseVni(id, request, others, nodes) : undefined;
  rejectMultipleSubnets(driver, { pools: configs });
  if (driver === "overlay")
    for (const config of configs) {
      assertNoGateway(config);
      checkNodeOverlap(config, nodes);
    }
  if (ipam !== undefined || driver !== "overlay") assertSubnetsFree(transaction, { driver, ipam }, configs);
  const subnets = ipam === undefined ? chooseSubnets(request, configs, others, nodes, source) : [];
  const network = {
    id,
    name,
    driver,
    internal,
    subnets,
    options,
    labels,
    ...compact({ vni, configFrom, ipam }),
    created: clock.now(),
    recalls: 0,
  };
  const { ipv6, gateways = [], asksDriver = false } = request;
  putDraft(transaction, {
    network,
    asksDriver,
    ...(ipam && { wanted: { ipv6, subnets: request.subnets, gateways } }),
  });
  return network;
}

function networksAndDrafts(reader: StoreReader): readonly ClusterNetwork[] {
  const drafts = draftTable
    .list(reader)
    .flatMap(({ network, failure }) => (failure === undefined ? network : []));
  return [...networkTable.list(reader), ...drafts];
}

/** Throws POOL_OVERLAP if a subnet is already used in the cluster. IPAM plugins can't check this. */
export function assertSubnetsFree(
  reader: StoreReader,
  { driver, ipam }: Pick<ClusterNetwork, "driver" | "ipam">,
  subnets: readonly Pick<PoolConfig, "subnet">[],
): void {
  const others = [...networksAndDrafts(reader), ...retiredTable.list(reader)];
  for (const { subnet } of subnets) {
    if (subnet === undefined || isSizeOnly(subnet)) continue;
    const other = others.find((one) => one.subnets.some((own) => overlaps(own.subnet, subnet)));
    if (other !== undefined)
      throw new WeftError(
        "POOL_OVERLAP",
        `subnet ${subnet}${ipam ? ` from plugin ${ipam.driver}` : ""} overlaps network ${other.name}. Choose a different one with --subnet`,
      );
    if (driver === "overlay") checkNodeOverlap({ subnet }, nodeTable.list(reader));
  }
}

/**
 * Returns a warning if the cluster MTU is too small for a network. Making this an error would let one worker
 * with a low MTU block network creation.
 */
export function mtuProblemIn(
  reader: StoreReader,
  network: Pick<ClusterNetworkRequest, "driver" | "options" | "ipv6">,
): string | undefined {
  if ((network.driver ?? "overlay") !== "overlay") return undefined;
  const nodes = nodeTable.list(reader);
  return nodes[0] && mtuProblem(network, { vtep: nodes[0].vtep, mtu: clusterMtu(nodes) });
}

/** Returns the user's VNI or a free one. Validates options the same way as the overlay driver. */
function chooseVni(
  id: Id,
  { options, ipv6, internal }: ClusterNetworkRequest,
  others: readonly ClusterNetwork[],
  nodes: readonly NodeRecord[],
): number {
  const taken = new Map(others.map((other) => [other.vni, other.name]));
  // Start at a random VNI. After a restore from backup, nodes may still use VNIs that the store doesn't know.
  let free = startVnis.first + (Number.parseInt(id.slice(0, 6), 16) % startVnis.count);
  while (taken.has(free)) free++;
  const complete = { [overlayOption.vni]: String(free), ...options };
  const node = { vtep: nodes[0]?.vtep ?? parseAddress("0.0.0.0"), mtu: 65_535 }; // a worker's low MTU must not block creation
  checkOverlayOptions({ options: complete, ipv4: true, ipv6, internal }, node);
  checkOverlayMtu({ options: complete, ipv6 }, node);
  const vni = vniOf(complete);
  if (taken.has(vni))
    throw new WeftError(
      "INVALID_OPTION",
      `VNI ${vni} is already in use by network ${taken.get(vni)}. Choose a different VNI`,
    );
  return vni;
}

/** Allocates subnets. The allocator is rebuilt from the store each time, so it survives failover. */
function chooseSubnets(
  { gateways = [], configuredHosts = [] }: ClusterNetworkRequest,
  configs: readonly PoolConfig[],
  others: readonly ClusterNetwork[],
  nodes: readonly NodeRecord[],
  { cluster, pools }: SubnetSource,
): readonly ClusterSubnet[] {
  const given = parseAddressPools(pools);
  const poolsOf = {
    4: given[4].length > 0 ? given[4] : globalIpv4Pools,
    6: given[6].length > 0 ? given[6] : [uniqueLocalPool(cluster)],
  };
  const globalPools = [...poolsOf[4], ...poolsOf[6]];
  const allocator = new BuiltinAllocator({ hostId: cluster, globalPools });
  for (const { subnet } of others.flatMap((other) => other.subnets))
    allocator.restorePool(`${globalAddressSpace}/${subnet}`);
  return configs.map(({ family, subnet, ipRange, gateway, auxAddresses }) => {
    const request = {
      addressSpace: globalAddressSpace,
      family,
      options: {},
      ...(subnet && { pool: subnet }),
    };
    const { pool } = avoidNodePrefixes(nodes, poolsOf[family], ({ taken, routed }) =>
      allocator.requestPool({
        ...request,
        exclude: [...taken, ...configuredHosts.map(addressPrefix)],
        avoid: routed,
      }),
    );
    const range = ipRange ?? pool;
    const router =
      gateway ??
      (gateways.includes(family) ? firstAddress(pool, range, Object.values(auxAddresses)) : undefined);
    return { family, subnet: pool, range, reserved: auxAddresses, ...compact({ gateway: router }) };
  });
}

/** Returns the first usable address in a range: the default gateway, as on local networks. */
function firstAddress(subnet: Prefix, range: Prefix, reserved: readonly IpAddress[]): IpAddress {
  const { family, first } = rangeOf(range);
  let value = first === rangeOf(subnet).first ? first + 1n : first;
  while (reserved.includes(addressFromBigInt(family, value))) value++;
  return addressFromBigInt(family, value);
}

function assertNoGateway({ gateway }: PoolConfig): void {
  if (gateway !== undefined)
    throw new WeftError(
      "INVALID_IPAM_CONFIG",
      `cannot set gateway ${gateway} on an overlay network, because each host gets its own gateway address. Omit the gateway`,
    );
}

function checkNodeOverlap({ subnet }: Pick<PoolConfig, "subnet">, nodes: readonly NodeRecord[]): void {
  if (subnet === undefined || isSizeOnly(subnet)) return;
  for (const { hostname, subnets } of nodes) {
    const own = subnets.find((one) => overlaps(one, subnet));
    if (own !== undefined)
      throw new WeftError(
        "POOL_OVERLAP",
        `subnet ${subnet} overlaps host subnet ${own} on node ${hostname}. Choose a different subnet, or if a Compose project has it, run docker compose down there`,
      );
  }
}

function assertNotRetired(configs: readonly PoolConfig[], retired: readonly ClusterNetwork[]): void {
  const chosen = configs.flatMap(({ subnet }) => subnet ?? []);
  const previous = retired.find((one) =>
    one.subnets.some(({ subnet }) => chosen.some((wanted) => overlaps(wanted, subnet))),
  );
  if (previous !== undefined)
    throw new WeftError(
      "POOL_OVERLAP",
      `an unreachable node may still be using the subnet of removed network ${previous.name}. Choose a different subnet, start that node, or remove it with weft node rm`,
    );
}
