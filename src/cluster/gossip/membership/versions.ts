/** The versions of a protocol that a node understands, and the one that it speaks. */
export interface VersionRange {
  readonly min: number;
  readonly max: number;
  readonly current: number;
}

/** The versions of memberlist's protocol, as in memberlist (net.go). A node uses newer features if the peer has them. */
const protocol: VersionRange = { min: 1, max: 5, current: 2 };
/** The versions that a peer must understand for TCP pings, nacks of indirect pings, and packets with a CRC. */
export const tcpPingSince = 3;
export const nackSince = 4;
export const crcSince = 5;

/** Returns the six bytes that alive messages carry: the versions of memberlist's protocol, and those of the delegate's. */
export function versionBytes(delegate: VersionRange = { min: 0, max: 0, current: 0 }): Uint8Array {
  return Uint8Array.of(
    protocol.min,
    protocol.max,
    protocol.current,
    delegate.min,
    delegate.max,
    delegate.current,
  );
}

/** Returns the newest version of memberlist's protocol that a node understands, or 0 if the node did not send it. */
export function protocolMaxOf(versions: Uint8Array): number {
  return versions[1] ?? 0;
}

/** Whether version bytes are invalid. Old nodes send none, which is valid. */
export function areBadVersions(versions: Uint8Array): boolean {
  if (versions.length === 0) return false;
  const [min = 0, max = 0] = versions;
  return min === 0 || max === 0 || min > max;
}

/**
 * Whether two nodes understand each other: each speaks versions that the other understands. Old nodes send no versions and
 * are accepted. memberlist compares all nodes with each other instead (state.go, verifyProtocol), so that one node with
 * strange versions, or somebody who invents one, could stop all exchanges in the cluster.
 */
export function areCompatible(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length < 6 || b.length < 6) return true;
  return [0, 3].every((at) => understands(a, b, at) && understands(b, a, at));
}

/** Whether `node` understands what `other` speaks. The versions of one protocol begin at `at`. */
function understands(node: Uint8Array, other: Uint8Array, at: number): boolean {
  const [min = 0, max = 0] = node.subarray(at);
  const current = other[at + 2] ?? 0;
  return min <= current && current <= max;
}
