/** The address at which sandboxes reach weft's resolver. Docker uses the same. */
export const resolverAddress = "127.0.0.11";

/** The numbers of transport protocols in IP headers, as in /etc/protocols. */
export const protocolNumbers = { tcp: 6, udp: 17, sctp: 132 } as const;

/** One of {@link protocolNumbers}. */
export type ProtocolNumber = (typeof protocolNumbers)[keyof typeof protocolNumbers];
