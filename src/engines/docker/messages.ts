// The fields weft reads from Docker's network and IPAM plugin API (github.com/moby/moby, libnetwork/docs).

import { z } from "zod";
import { type Id, isId, parsePortProtocol, protocolNumbers } from "../../core/index.ts";
import { type PortSpec, parseHostAddress } from "../../network/ports/index.ts";

/** Go encodes nil slices and maps as null. */
const listOf = <T>(item: z.ZodType<T>) =>
  z
    .array(item)
    .nullish()
    .transform((list) => list ?? []);
const Strings = z
  .record(z.string(), z.string())
  .nullish()
  .transform((strings) => strings ?? {});

export const PoolRequest = z.object({
  Pool: z.string().default(""),
  Options: Strings,
  V6: z.boolean().default(false),
});
export type PoolRequest = z.infer<typeof PoolRequest>;

/** The opaque pool ID that Docker echoes back. `network` is unset for Docker-created networks. */
export const PoolId = z.object({ subnet: z.string(), network: z.string().optional() });
export type PoolId = z.infer<typeof PoolId>;

export const PoolMessage = z.object({
  PoolID: z
    .string()
    .transform((text): unknown => JSON.parse(text))
    .pipe(PoolId),
});

export const AddressRequest = PoolMessage.extend({ Address: z.string().default(""), Options: Strings });
export type AddressRequest = z.infer<typeof AddressRequest>;

/** A network's address pools. The gateway and auxiliary addresses are also in CIDR notation. */
const Pools = listOf(z.object({ Pool: z.string(), Gateway: z.string().default(""), AuxAddresses: Strings }));

export const NetworkMessage = z.object({ NetworkID: z.string() });
export const NetworkRequest = NetworkMessage.extend({
  Options: z.object({
    "com.docker.network.generic": Strings,
    "com.docker.network.internal": z.boolean().default(false),
  }),
  IPv4Data: Pools,
  IPv6Data: Pools,
});
export type NetworkRequest = z.infer<typeof NetworkRequest>;

export const EndpointMessage = z.object({
  EndpointID: z.custom<Id>((id) => typeof id === "string" && isId(id), "expected 64 hexadecimal digits"),
});

/** Endpoint option that makes weft publish the container's ports instead of Docker. Set for tasks. */
export const publishOption = "weft.publish";
/**
 * Endpoint option that carries the container name, which Docker otherwise provides only after startup. Set
 * for tasks, so that their first DNS lookups resolve to services in their own stack.
 */
export const nameOption = "weft.name";

export const EndpointRequest = EndpointMessage.extend({
  NetworkID: z.string(),
  Interface: z.object({
    Address: z.string().default(""),
    AddressIPv6: z.string().default(""),
    MacAddress: z.string().default(""),
  }),
  Options: z
    .object({
      "com.docker.network.endpoint.ifname": z.string().optional(),
      [publishOption]: z.enum(["true", "false"]).optional(),
      [nameOption]: z.string().optional(),
    })
    .nullish()
    .transform((options) => ({
      ifname: options?.["com.docker.network.endpoint.ifname"],
      weftPublishes: options?.[publishOption] === "true",
      name: options?.[nameOption],
    })),
});
export type EndpointRequest = z.infer<typeof EndpointRequest>;

/** `Proto` is the IP protocol number. */
const PortMapping = z.object({
  Proto: z.number(),
  Port: z.number(),
  HostIP: z.string().default(""),
  HostPort: z.number().default(0),
  HostPortEnd: z.number().default(0),
});
export type PortMapping = z.infer<typeof PortMapping>;

export const JoinRequest = EndpointMessage.extend({
  SandboxKey: z.string(),
  Options: z
    .object({
      "com.docker.network.portmap": listOf(PortMapping),
      "com.docker.network.endpoint.exposedports": listOf(z.unknown()),
    })
    .nullish()
    .transform((options) => ({
      published: options?.["com.docker.network.portmap"] ?? [],
      exposes: (options?.["com.docker.network.endpoint.exposedports"].length ?? 0) > 0,
    })),
});
export type JoinRequest = z.infer<typeof JoinRequest>;

const protocolNames = new Map<number, string>(
  Object.entries(protocolNumbers).map(([name, number]) => [number, name]),
);

/** Converts a Docker port mapping, in which host port 0 means any free port. Throws INVALID_PORT. */
export function portSpecOf({ Proto, Port, HostIP, HostPort, HostPortEnd }: PortMapping): PortSpec {
  const protocol = protocolNames.get(Proto) ?? String(Proto);
  return {
    protocol: parsePortProtocol(protocol, `${Port}/${protocol}`),
    port: Port,
    ...(HostIP !== "" && { hostAddress: parseHostAddress(HostIP, `for port ${Port}`) }),
    ...(HostPort !== 0 && { hostPorts: { first: HostPort, last: Math.max(HostPort, HostPortEnd) } }),
  };
}

export function withoutLength(address: string): string {
  return address.replace(/\/.*/, "");
}
