/** Counters of a node since its start. They never decrease. */
export interface GossipCounters {
  packetsReceived: number;
  packetsSent: number;
  /** In packets and streams. */
  bytesReceived: number;
  /** In packets and streams. */
  bytesSent: number;
  streamsAccepted: number;
  probes: number;
  failedProbes: number;
  /** Members that became suspect, by this node's own probes or by reports of other members. */
  suspicions: number;
  /** Wrong reports about this node that it refuted. */
  refutations: number;
  pushPulls: number;
  failedPushPulls: number;
  reconnects: number;
  /** Dropped data of other nodes, by reason. */
  readonly refused: Record<Refusal, number>;
  /** Exceptions of the delegate and of the hooks. */
  delegateFailures: number;
}

/**
 * Why data of another node was dropped:
 * - `undecryptable`: no key decrypts it
 * - `crc`: the checksum is wrong
 * - `malformed`: it cannot be decoded
 * - `unknownType`: the type of the message is unknown
 * - `wrongNode`: a ping asks for a node of another name
 * - `outOfRange`: no correct node sends such an incarnation or version
 * - `tooManyMembers`, `tooManyRequests`: a limit is reached
 * - `conflict`: another node has the same name
 * - `protocol`: the protocol versions are incompatible
 * - `rejected`: a hook refused the member
 */
export type Refusal = (typeof refusals)[number];

const refusals = [
  "undecryptable",
  "crc",
  "malformed",
  "unknownType",
  "wrongNode",
  "outOfRange",
  "tooManyMembers",
  "tooManyRequests",
  "conflict",
  "protocol",
  "rejected",
] as const;

export function newGossipCounters(): GossipCounters {
  return {
    packetsReceived: 0,
    packetsSent: 0,
    bytesReceived: 0,
    bytesSent: 0,
    streamsAccepted: 0,
    probes: 0,
    failedProbes: 0,
    suspicions: 0,
    refutations: 0,
    pushPulls: 0,
    failedPushPulls: 0,
    reconnects: 0,
    refused: Object.fromEntries(refusals.map((why) => [why, 0])) as Record<Refusal, number>, // has every reason
    delegateFailures: 0,
  };
}
