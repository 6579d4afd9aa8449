import { hostNetns, type NetnsRef } from "../../../linux/kernel/index.ts";
import type { DriverEndpoint, DriverJoin, DriverNetwork } from "../../drivers/index.ts";
import type { EndpointRecord, JoinRecord, NetworkRecord, SandboxRecord } from "../records/records.ts";
import type { RootPaths } from "../records/root-dir.ts";

/** Caches the driver's view of each immutable record, since creating a network reads all of them. */
const views = new WeakMap<NetworkRecord, DriverNetwork>();

/** Returns the driver-facing view of a network record. */
export function driverNetwork(record: NetworkRecord): DriverNetwork {
  const known = views.get(record);
  if (known !== undefined) return known;
  const { id, name, options, internal, ipv4, ipv6, pools, driverState = {} } = record;
  const mesh = record.meshAddresses && { isMeshed: true as const };
  const view = { id, name, options, internal, ipv4, ipv6, pools, ...mesh, driverState };
  views.set(record, view);
  return view;
}

/** Returns the driver-facing view of an endpoint record, optionally with its sandbox's ports. */
export function driverEndpoint(record: EndpointRecord, ports?: SandboxRecord["ports"]): DriverEndpoint {
  const { id, name, options, macAddress } = record;
  const addresses = record.addresses.map(({ address }) => address);
  return { id, name, options, macAddress, addresses, ...(ports === undefined ? {} : { ports }) };
}

export function sandboxNetns(paths: RootPaths, sandbox: Pick<SandboxRecord, "id" | "hostNetns">): NetnsRef {
  return sandbox.hostNetns ? hostNetns : paths.netns(sandbox.id);
}

/** Returns the driver-facing view of a join: the sandbox and the endpoint's interface name. */
export function driverJoin(
  paths: RootPaths,
  sandbox: Pick<SandboxRecord, "id" | "hostNetns" | "ports">,
  { ifname, backend }: JoinRecord,
): DriverJoin {
  const publishes = sandbox.ports.length > 0 || backend !== undefined;
  return { sandboxId: sandbox.id, netns: sandboxNetns(paths, sandbox), ifname, publishes };
}
