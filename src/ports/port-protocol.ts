/** The transport protocols whose ports can be published. */
export const portProtocols = ["tcp", "udp", "sctp"] as const;

/** One of {@link portProtocols}. */
export type PortProtocol = (typeof portProtocols)[number];
