import { defineFindings, type Finding } from "../../api/index.ts";
import { addressPart, isWeftError } from "../../core/index.ts";
import type { HostFacts } from "../../linux/facts/index.ts";
import type { Controller, Network } from "../../network/cnm/index.ts";
import { probesForConflicts } from "../../network/drivers/index.ts";

const finding = defineFindings({
  "addresses/pool-full": (a: { pool: string }) => [
    "note",
    `no free addresses in ${a.pool}, so no more containers can connect`,
    "remove unused containers, or use a network with a larger --subnet or --ip-range",
  ],
  "addresses/conflict": (a: { address: string; mac: string; link: string }) => [
    "problem",
    `${a.address} is also in use by another host (${a.mac}) on ${a.link}`,
    "change one of the conflicting addresses. Use --ip-range to keep containers out of your DHCP range",
  ],
  "address-pools/exhausted": () => [
    "note",
    "no subnets are available for new networks",
    'remove unused networks (`weft network prune`), specify --subnet, or add pools to "default-address-pools" in the weft configuration',
  ],
});

/** Checks for exhausted address pools and address conflicts. */
export async function addressFindings(
  facts: Pick<HostFacts, "addressesInUse" | "link">,
  controller: Pick<Controller, "networks" | "dryRun">,
): Promise<readonly Finding[]> {
  const networks = controller.networks();
  return [
    ...networks.flatMap(fullPoolFindings),
    ...(await Promise.all(networks.map((network) => conflictFindings(facts, network)))).flat(),
    ...(await newNetworkFindings(controller)),
  ];
}

function fullPoolFindings(network: Network): readonly Finding[] {
  const full = network.status().pools.filter(({ available }) => available === 0n);
  return full.map(({ pool }) => finding("addresses/pool-full", network.name, { pool }));
}

/** How long to wait for another machine to reply when probing for duplicate IP addresses. */
const windowMs = 300;

/** Probes the physical network for other machines that use a container's address. */
async function conflictFindings(
  facts: Pick<HostFacts, "addressesInUse" | "link">,
  network: Network,
): Promise<readonly Finding[]> {
  const underlay = network.underlay();
  if (underlay === undefined || underlay.routed === true || !probesForConflicts(network.info().options))
    return [];
  const endpoints = network
    .endpoints()
    .map((endpoint) => endpoint.record())
    .filter(({ join }) => join !== undefined);
  const conflicts = await facts.addressesInUse(underlay.link, {
    addresses: endpoints.flatMap(({ addresses }) => addresses.map(({ address }) => addressPart(address))),
    ours: [...endpoints.map(({ macAddress }) => macAddress), facts.link(underlay.link)?.mac].filter(
      (mac) => mac !== undefined,
    ),
    windowMs,
  });
  return conflicts.map(({ address, mac }) =>
    finding("addresses/conflict", network.name, { address, mac, link: underlay.link }),
  );
}

/** Uses a dry run to check that a subnet is still available for a new network. */
async function newNetworkFindings(controller: Pick<Controller, "dryRun">): Promise<readonly Finding[]> {
  await using dryRun = await controller.dryRun();
  try {
    await dryRun.controller.createNetwork("bridge", "one-more");
    return [];
  } catch (error) {
    if (!isWeftError(error, "POOLS_EXHAUSTED")) return [];
    return [finding("address-pools/exhausted")];
  }
}
