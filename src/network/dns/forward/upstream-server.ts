import type { IpAddress } from "../../../core/index.ts";
import { resolverAddress } from "../../../core/index.ts";

/** An upstream name server and the network namespace to query it from. */
export interface UpstreamServer {
  readonly address: IpAddress;
  /** For a link-local address, the interface name in `netns`. */
  readonly zone?: string;
  /** Defaults to 53. */
  readonly port?: number;
  /**
   * Network namespace path. The host's name servers are queried from the host namespace, so that loopback
   * addresses such as 127.0.0.53 work. User-configured servers are queried from the sandbox.
   */
  readonly netns: string;
  /** Source address for queries. Chosen by the kernel by default. */
  readonly source?: IpAddress;
}

/** A sandbox's DNS forwarding configuration. */
export interface Forwarding {
  /** Upstream servers in query order. An empty list disables forwarding. */
  readonly servers: readonly UpstreamServer[];
  /** The sandbox's search domains, which are also tried for single-label names. */
  readonly search?: readonly string[];
  /** The sandbox tries `search` before local names that have fewer dots than this. Defaults to 0. */
  readonly ndots?: number;
  /**
   * Path of the sandbox's network namespace. An upstream at {@link resolverAddress} in this namespace is this
   * resolver itself, and is ignored to avoid a forwarding loop.
   */
  readonly ownNetns?: string;
}

/** Source address for queries to Docker's embedded resolver, which shares our resolver's IP. */
export const querySourceAddress = "127.0.0.12";

const dnsPort = 53;

export function portOf({ port }: UpstreamServer): number {
  return port ?? dnsPort;
}

/** Returns a key that identifies a server by address, zone, port and network namespace. */
export function serverKey(server: UpstreamServer): string {
  return `${server.address}%${server.zone ?? ""} ${portOf(server)} ${server.netns}`;
}

/** Deduplicates the servers and drops any that would loop back to this resolver. */
export function usableServers({ servers, ownNetns }: Forwarding): readonly UpstreamServer[] {
  const usable = servers.filter(
    ({ address, netns, source }) =>
      address !== resolverAddress || netns !== ownNetns || source === querySourceAddress,
  );
  return [...new Map(usable.map((server) => [serverKey(server), server])).values()];
}
