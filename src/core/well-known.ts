/** The address at which sandboxes reach weft's resolver. Docker uses the same. */
export const resolverAddress = "127.0.0.11";

/** The domain of the full names, NAME.NETWORK.weft.internal. ICANN keeps `internal` for private use. */
export const weftDomain = "weft.internal";

/**
 * Where the host's own programs get the names of exposed networks. Only root can bind the port, so no user can answer while the daemon
 * restarts. It is not 53, because dnsmasq and published ports take that port at all addresses. The server answers `name` with its
 * address, and so shows that a query has reached it.
 */
export const hostResolver = { address: "127.0.0.77", port: 153, name: `resolver.${weftDomain}` } as const;

/**
 * The link for which systemd-resolved asks {@link hostResolver}. It carries no packet. No machine chooses the address for itself
 * (RFC 3927 §2.1).
 */
export const resolverLink = { name: "weft-dns", peer: "weft-dns-peer", address: "169.254.255.77" } as const;

/** The numbers of transport protocols in IP headers, as in /etc/protocols. */
export const protocolNumbers = { tcp: 6, udp: 17, sctp: 132 } as const;

/** One of {@link protocolNumbers}. */
export type ProtocolNumber = (typeof protocolNumbers)[keyof typeof protocolNumbers];
