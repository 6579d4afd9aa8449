import assert from "node:assert/strict";
import { addressPart, type Id, type IpAddress } from "../../../../src/core/index.ts";
import type { Network } from "../../../../src/network/cnm/index.ts";
import { overlayOption } from "../../../../src/network/drivers/index.ts";
import type { MemoryHost } from "../memory-cluster.ts";
import type { Fixture } from "./fixture.ts";
import { overlaysOn } from "./network-steps.ts";

/** The resources that a host uses on one network. */
interface Usage {
  readonly network: Id;
  readonly name: string;
  /** The network's VNI and subnets. */
  readonly numbers: readonly string[];
  readonly addresses: readonly IpAddress[];
}

/** Returns a host's endpoint addresses and host addresses on a network. */
export function addressesIn(network: Network): readonly IpAddress[] {
  const records = network.endpoints().map((endpoint) => endpoint.record());
  const own = new Set(records.flatMap(({ join }) => join?.result?.hostAddresses ?? []));
  return [...records.flatMap(({ addresses }) => addresses.map(({ address }) => address)), ...own].map(
    addressPart,
  );
}

function usesOf(host: MemoryHost): readonly Usage[] {
  return overlaysOn(host).map((network) => {
    const { id, name, options, pools } = network.info();
    const numbers = [`VNI ${options[overlayOption.vni]}`, ...pools.map(({ pool }) => pool)];
    return { network: id, name, numbers, addresses: addressesIn(network) };
  });
}

/**
 * Invariant: no address, subnet or VNI is in use twice, and no host uses a network that was removed without
 * force. Containers keep running, and keep their addresses, while their daemon is down.
 */
export function uniqueAllocations(fixture: Fixture): () => void {
  const uses = new Map<MemoryHost, readonly Usage[]>();
  return () => {
    for (const host of fixture.hosts)
      if (host.isUp) uses.set(host, usesOf(host));
      else if (!host.isOn) uses.delete(host);
    const networks = new Map<string, Id>();
    const users = new Map<IpAddress, string>();
    const claim = (network: Id, number: string) => {
      if ((networks.get(number) ?? network) !== network) assert.fail(`two networks share ${number}`);
      networks.set(number, network);
    };
    for (const [host, all] of uses)
      for (const { network, name, numbers, addresses } of all) {
        if (addresses.length === 0) continue;
        if (fixture.removedNetworks.has(network))
          assert.fail(`${host.name} uses the removed network ${name}`);
        for (const number of numbers) claim(network, number);
        for (const address of addresses) {
          if (users.has(address)) assert.fail(`${users.get(address)} and ${host.name} both use ${address}`);
          users.set(address, host.name);
        }
      }
    // A newly created network must not collide with one that is still in use.
    for (const { id, vni, subnets } of fixture.createdNetworks.splice(0))
      for (const number of [`VNI ${vni}`, ...subnets.map(({ subnet }) => subnet)]) claim(id, number);
  };
}
