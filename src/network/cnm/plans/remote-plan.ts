import type { Wanted } from "../../../linux/reconciler/index.ts";
import type { RemoteRecord } from "../records/records.ts";
import { driverNetwork } from "./driver-views.ts";
import { published } from "./resolver/resolver.ts";
import { remoteAddresses } from "./services/mesh-ipv6.ts";
import { driverOf, type PlanView } from "./view.ts";

/**
 * Plans the data path and DNS names for a remote endpoint. This host must be on its network.
 */
export function remotePlan(view: PlanView, remote: RemoteRecord): readonly Wanted[] {
  const network = view.tables.networks.get(remote.network);
  if (network === undefined) return [];
  const { cluster, tables } = driverOf(view, network.driver);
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
