// Exposing a network makes its DNS names and VIPs available to processes on the host.

import { addressPart, familyOf, hostResolver, type Id, WeftError, weftDomain } from "../../../core/index.ts";
import { isPortTaken } from "../../../linux/kernel/index.ts";
import { nameKey } from "../../dns/index.ts";
import { enterMesh, leaveUnneededMesh, servicesLock } from "../balancing/set-services.ts";
import type { CnmContext } from "../context/context.ts";
import { driverNetwork } from "../plans/driver-views.ts";
import { networkOwner } from "../plans/owners.ts";
import { inNetwork } from "../plans/policies/members.ts";
import { driverOf } from "../plans/view.ts";
import { networkOf } from "../records/lookups.ts";
import type { NetworkRecord } from "../records/records.ts";

/** Makes a network's DNS names and VIPs available to host processes. See Network.expose(). */
export function exposeNetwork(context: CnmContext, id: Id): Promise<void> {
  const { locks } = context;
  return locks.run(servicesLock, async () => {
    const network = networkOf(context, id);
    assertReachable(context, network);
    checkDnsName(network);
    // The host must join an overlay network to get its bridge and learn about remote endpoints.
    if (driverOf(context, network.driver).cluster !== undefined) await enterMesh(context, id);
    try {
      await locks.run(networkOwner(id), async () =>
        context.commit({ networks: [{ ...networkOf(context, id), exposed: true }] }),
      );
    } catch (error) {
      await leaveUnneededMesh(context, id).catch(() => {}); // retried on the next service update
      throw isPortTaken(error) ? portTaken(error) : error;
    }
  });
}

/** Undoes {@link exposeNetwork}. */
export function unexposeNetwork(context: CnmContext, id: Id): Promise<void> {
  const { locks } = context;
  return locks.run(servicesLock, async () => {
    const { removed } = await locks.run(networkOwner(id), async () =>
      context.commit({ networks: [{ ...networkOf(context, id), exposed: undefined }] }, "final"),
    );
    await leaveUnneededMesh(context, id);
    await removed;
  });
}

/** Starts the host's DNS resolver if it couldn't bind its port earlier. Throws PORT_IN_USE. */
export function ensureHostResolver(context: CnmContext): Promise<void> {
  return context.locks.run(servicesLock, async () => {
    try {
      await context.replan({ local: [{ plan: "host resolver" }] });
    } catch (error) {
      throw isPortTaken(error) ? portTaken(error) : error;
    }
  });
}

/** Rejects networks that the host cannot reach, since resolving their names would be useless. */
function assertReachable(context: CnmContext, network: NetworkRecord): void {
  const reason = whyUnreachable(context, network);
  if (reason !== undefined)
    throw new WeftError("NETWORK_UNREACHABLE", `cannot expose network ${network.name}: ${reason}`);
}

function whyUnreachable(context: CnmContext, network: NetworkRecord): string | undefined {
  if (network.configOnly) return "it is a config-only network. Expose a network created from it instead";
  const { bridging, cluster } = driverOf(context, network.driver);
  if (bridging === undefined)
    return `the ${network.driver} driver does not support access from the host. Also connect the containers to a bridge or overlay network, and expose that one`;
  if (cluster !== undefined) return undefined;
  const bridge = bridging.bridgeOf(driverNetwork(network)).name;
  const own = context.facts.addressesOn(bridge).map(addressPart);
  const families = own.filter((address) => inNetwork(network, address)).map(familyOf);
  const missing = network.pools.map(({ pool }) => familyOf(pool)).find((one) => !families.includes(one));
  if (missing === undefined) return undefined;
  return `the host has no IPv${missing} address on bridge ${bridge}. Recreate the network without the isolated gateway mode or inhibit_ipv4`;
}

function checkDnsName({ name }: NetworkRecord): void {
  if (nameKey(`${name}.${weftDomain}`) !== undefined) return;
  throw new WeftError(
    "INVALID_NAME",
    `cannot expose network ${name}: each DNS label must be 1 to 63 characters. Recreate the network with a different name`,
  );
}

function portTaken(cause: unknown): WeftError {
  const { address, port } = hostResolver;
  return new WeftError(
    "PORT_IN_USE",
    `cannot serve DNS on ${address}:${port}: port ${port} is already published or used by another process. Run \`ss -ltunp\` to find it`,
    { cause },
  );
}
