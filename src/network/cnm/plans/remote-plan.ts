import type { Wanted } from "../../../linux/reconciler/index.ts";
import type { CnmContext } from "../context/context.ts";
import { isOnHost } from "../records/lookups.ts";
import type { RemoteRecord } from "../records/records.ts";
import { driverNetwork } from "./driver-views.ts";
import { published } from "./resolver/resolver.ts";
import { remoteAddresses } from "./services/mesh-ipv6.ts";
import { driverOf } from "./view.ts";

/**
 * Plans the data path and DNS names for a remote endpoint. Empty if the endpoint no longer exists or this
 * host is not on its network.
 */
export function remotePlan(context: CnmContext, remote: RemoteRecord | undefined): readonly Wanted[] {
  const network = remote && context.tables.networks.get(remote.network);
  if (remote === undefined || network === undefined || !isOnHost(context, network.id)) return [];
  const { cluster, tables } = driverOf(context, network.driver);
  const { entry, macAddress, vtep } = remote;
  if (entry !== undefined) return tables?.planEntry(driverNetwork(network), entry, vtep) ?? [];
  const routed = { ...remote, addresses: remoteAddresses(network, remote) };
  const path =
    (macAddress && cluster?.planRemoteEndpoint(driverNetwork(network), { ...routed, macAddress })) ?? [];
  if (remote.silent === true || remote.names.length === 0) return path;
  const { id, names, addresses } = remote;
  return [
    ...path,
    { object: published({ of: "remote", network: network.id, endpoint: id, names, addresses }) },
  ];
}
