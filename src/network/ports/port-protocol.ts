/** The transport protocols whose ports can be published. */
export const portProtocols = ["tcp", "udp", "sctp"] as const;

export type PortProtocol = (typeof portProtocols)[number];
