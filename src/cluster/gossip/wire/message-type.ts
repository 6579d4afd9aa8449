/** First byte of each message (memberlist: net.go, messageType). weft does not read type 9, a compressed message. */
export const messageType = {
  ping: 0,
  indirectPing: 1,
  ack: 2,
  suspect: 3,
  alive: 4,
  dead: 5,
  pushPull: 6,
  compound: 7,
  user: 8,
  encrypt: 10,
  nack: 11,
  hasCrc: 12,
  error: 13,
} as const;

/**
 * Limits for the data of other nodes, in bytes unless noted. They are those of memberlist (net.go, maxPushStateBytes
 * and the constants beside it), except where weft is named.
 */
export const wireLimits = {
  /** A UDP packet (memberlist: net_transport.go, udpPacketBufSize). */
  packet: 65_536,
  /** A message on a stream. */
  stream: 20 << 20,
  userMessage: 20 << 20,
  /** Number of nodes in a push/pull; weft's limit. memberlist allows 2^20. */
  nodes: 65_536,
  /**
   * Number of malformed parts that a message may have; weft's limit. Each part is refused on its own, which takes more
   * time than reading a valid one.
   */
  malformedParts: 8,
  /** Meta of a node. */
  meta: 512,
  /** Name of a node; weft's limit. memberlist has none. Serf can enforce 128 (serf/config.go, ValidateNodeNames). */
  name: 255,
  /** Payload of an ack; weft's limit. */
  ackPayload: 1024,
} as const;
