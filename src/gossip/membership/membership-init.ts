import { type IpAddress, unprintable, WeftError } from "../../core/index.ts";
import type { ClusterDelegate, Member } from "../cluster.ts";
import type { Environment } from "../environment.ts";
import type { Transport } from "../transport/index.ts";
import { type Envelope, type Keyring, labelOf, wireLimits } from "../wire/index.ts";
import type { GossipProfile } from "./profile.ts";
import { protocolDefault, protocolMax, protocolMin, type VersionRange, type Versions } from "./versions.ts";

/** Options of a gossip node. */
export interface MembershipInit {
  /** Unique in the cluster, 1 to 255 bytes without control characters. */
  readonly name: string;
  /** Belongs to the node from now on, which closes it when it is closed itself. */
  readonly transport: Transport;
  readonly environment: Environment;
  /** Defaults to {@link lanProfile}. */
  readonly profile?: GossipProfile;
  /** Turns encryption on. The caller may install, use and remove keys at any time. */
  readonly keyring?: Keyring | undefined;
  /**
   * Whether to refuse unencrypted data. Defaults to true. To encrypt a running cluster, restart all nodes three times:
   * with a keyring and both options false, with `verifyOutgoing` true, and with both true.
   */
  readonly verifyIncoming?: boolean;
  /** Whether to encrypt outgoing data. Defaults to true. */
  readonly verifyOutgoing?: boolean;
  /** Separates clusters that can reach each other. At most 255 bytes. */
  readonly label?: string;
  /** Accepts only data without a label, because a proxy in front of this node removes the labels. Defaults to false. */
  readonly skipInboundLabelCheck?: boolean;
  /** Version of memberlist's protocol that the node speaks, 1 to 5. Defaults to 2. */
  readonly protocol?: number;
  /** Versions of the delegate's protocol. Default to 0. */
  readonly delegateVersions?: VersionRange;
  readonly delegate?: ClusterDelegate;
  readonly hooks?: MembershipHooks;
  /** Limit of known nodes, dead ones included. Further nodes are ignored. Defaults to 65,536, the largest limit. */
  readonly maxMembers?: number;
}

/**
 * Optional callbacks of the layer above, besides {@link ClusterDelegate}. They correspond to memberlist's
 * ConflictDelegate, PingDelegate, AliveDelegate and MergeDelegate.
 */
export interface MembershipHooks {
  /** Another node claims the name of `existing`, with another address. The claim was ignored. */
  readonly conflict?: (existing: Member, other: Member) => void;
  /** Returns data that this node's acks carry. At most 1,024 bytes. */
  readonly ackPayload?: () => Uint8Array;
  /**
   * A member answered a direct ping after `roundTrip` ms. `payload` is the data of its `ackPayload`. Not called when the
   * ping was repeated: the answer may belong to either ping, so the time is unknown (RFC 6298 §3, Karn's algorithm).
   */
  readonly pinged?: (member: Member, roundTrip: number, payload: Uint8Array) => void;
  /** Returns the reason to ignore a live member, or undefined to accept it. */
  readonly refuseAlive?: (member: Member) => string | undefined;
  /**
   * Called on both sides of a join, with the living members that the other side knows. Returns the reason to refuse the
   * merge, or undefined to accept it.
   */
  readonly refuseMerge?: (members: readonly Member[]) => string | undefined;
  /** Whether this node has time for a packet or a stream from this address. */
  readonly hasTimeFor?: (address: IpAddress) => boolean;
  /** A message from this address has taken `ms` of this node's time. Not called for a request that no key decrypts. */
  readonly spent?: (address: IpAddress, ms: number) => void;
}

/** Returns how the node wraps packets and streams. Throws INVALID_OPTION when the label is too long. */
export function envelopeOf(init: MembershipInit): Envelope {
  return {
    label: labelOf(init.label ?? ""),
    skipInboundLabelCheck: init.skipInboundLabelCheck ?? false,
    keyring: init.keyring,
    verifyIncoming: init.verifyIncoming ?? true,
    verifyOutgoing: init.verifyOutgoing ?? true,
    sealVersion: init.protocol === 1 ? 0 : 1,
  };
}

/** Returns the protocol versions that the node announces. Throws INVALID_OPTION for an unknown version. */
export function versionsOf({ protocol = protocolDefault, delegateVersions }: MembershipInit): Versions {
  if (!Number.isInteger(protocol) || protocol < protocolMin || protocol > protocolMax)
    throw new WeftError(
      "INVALID_OPTION",
      `gossip protocol ${protocol}: it must be from ${protocolMin} to ${protocolMax}`,
    );
  return {
    protocol: { min: protocolMin, max: protocolMax, current: protocol },
    delegate: delegateVersions ?? { min: 0, max: 0, current: 0 },
  };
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
