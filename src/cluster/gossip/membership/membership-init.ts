import { type IpAddress, unprintable, WeftError } from "../../../core/index.ts";
import type { ClusterDelegate, Member } from "../cluster.ts";
import type { GossipEnv } from "../environment.ts";
import type { Transport } from "../transport/index.ts";
import { type Keyring, wireLimits } from "../wire/index.ts";
import type { GossipProfile } from "./profile.ts";
import type { VersionRange } from "./versions.ts";

/** Options of a gossip node. */
export interface MembershipInit {
  /** Unique in the cluster, 1 to 255 bytes without control characters. */
  readonly name: string;
  /** Belongs to the node from now on, which closes it when it is closed itself. */
  readonly transport: Transport;
  readonly environment: GossipEnv;
  /** Defaults to {@link lanProfile}. */
  readonly profile?: GossipProfile;
  /** Turns encryption on. The caller may install, use and remove keys at any time. */
  readonly keyring?: Keyring | undefined;
  /** Versions of the delegate's protocol. Default to 0. Agents of Serf, which judge this code in the tests, need others. */
  readonly delegateVersions?: VersionRange;
  readonly delegate?: ClusterDelegate;
  readonly hooks?: MembershipHooks;
  /** Limit of known nodes, dead ones included. Further nodes are ignored. Defaults to 65,536, the largest limit. */
  readonly maxMembers?: number;
}

/** Optional callbacks of the layer above, besides {@link ClusterDelegate}. */
export interface MembershipHooks {
  /** Returns the reason to ignore a live member, or undefined to accept it. */
  readonly refuseAlive?: (member: Member) => string | undefined;
  /** Whether this node has time for a packet or a stream from this address. */
  readonly hasTimeFor?: (address: IpAddress) => boolean;
  /** A message from this address has taken `ms` of this node's time. Not called for a request that no key decrypts. */
  readonly spent?: (address: IpAddress, ms: number) => void;
}

/** Throws INVALID_NAME unless the name has 1 to 255 bytes and no control characters. Other nodes would refuse it. */
export function checkName(name: string): void {
  const length = Buffer.byteLength(name);
  if (length === 0 || length > wireLimits.name)
    throw new WeftError("INVALID_NAME", `node name of ${length} bytes: it must have 1 to ${wireLimits.name}`);
  if (unprintable.test(name))
    throw new WeftError(
      "INVALID_NAME",
      `node name ${JSON.stringify(name)}: it must have no control characters`,
    );
}
