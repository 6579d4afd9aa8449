import type { IpAddress } from "../../core/index.ts";
import { resolverAddress } from "../../core/index.ts";

/** A name server, and the network namespace from which it is asked. */
export interface UpstreamServer {
  readonly address: IpAddress;
  /** The interface for a link-local address, by its name in `netns`. */
  readonly zone?: string;
  /** Default 53. */
  readonly port?: number;
  /**
   * Path of the network namespace. For the host's own name servers it is the host's namespace, in which loopback
   * addresses such as 127.0.0.53 work. For servers that the user configured it is the sandbox's namespace.
   */
  readonly netns: string;
  /** The address from which the server is asked. Default: the kernel chooses. */
  readonly source?: IpAddress;
}

/** The upstream servers of a sandbox, and when to use them. */
export interface Forwarding {
  /** In the order in which they are asked. If the list is empty, nothing is forwarded. */
  readonly servers: readonly UpstreamServer[];
  /** The sandbox's search domains. Names without a dot are also looked up in them. */
  readonly search?: readonly string[];
  /**
   * Path of the sandbox's own network namespace. In it, {@link resolverAddress} is this resolver, which must not ask
   * itself. A server with this address and namespace is therefore ignored.
   */
  readonly ownNetns?: string;
}

/** The address from which weft's resolver asks Docker's own resolver in a container, which has the same address. */
export const askingAddress = "127.0.0.12";

const dnsPort = 53;

export function portOf({ port }: UpstreamServer): number {
  return port ?? dnsPort;
}

/** Returns a key that is equal for servers with the same address, zone, port and network namespace. */
export function serverKey(server: UpstreamServer): string {
  return `${server.address}%${server.zone ?? ""} ${portOf(server)} ${server.netns}`;
}

/** Returns the distinct servers, without this resolver itself. */
export function usableServers({ servers, ownNetns }: Forwarding): readonly UpstreamServer[] {
  const usable = servers.filter(
    ({ address, netns, source }) =>
      address !== resolverAddress || netns !== ownNetns || source === askingAddress,
  );
  return [...new Map(usable.map((server) => [serverKey(server), server])).values()];
}
