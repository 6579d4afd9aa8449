import type { Family, IpAddress } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import type { SubnetConfig } from "../../network/ipam/index.ts";
import type { ClusterNetwork } from "../records/records.ts";

export interface ClusterNetworkRequest extends Pick<ClusterNetwork, "configFrom" | "ipam"> {
  readonly name: string;
  /** Default: overlay. */
  readonly driver?: string;
  /** Address families for which the driver needs a gateway even if the user specifies none. */
  readonly gateways?: readonly Family[];
  /** Whether the leader must call the driver to allocate the network. */
  readonly asksDriver?: boolean;
  readonly ipv6: boolean;
  readonly internal: boolean;
  readonly subnets: readonly SubnetConfig[];
  readonly options: Readonly<Record<string, string>>;
  readonly labels: Readonly<Record<string, string>>;
  /** Additional host addresses that an automatically allocated subnet must not contain. */
  readonly configuredHosts?: readonly IpAddress[];
}

export type CreateNetwork = (transaction: Transaction, request: ClusterNetworkRequest) => ClusterNetwork;
