import type { Random } from "../../../core/index.ts";
import { BroadcastQueue } from "../broadcast-queue.ts";
import type { ClusterDelegate, Member } from "../cluster.ts";
import type { GossipLog } from "../environment.ts";
import { TimerGroup } from "../timer-group.ts";
import { type Keyring, wireLimits } from "../wire/index.ts";
import { Awareness } from "./awareness.ts";
import { type GossipCounters, newGossipCounters } from "./counters.ts";
import { Guard, guardedDelegate, guardedHooks } from "./guarded.ts";
import { MemberTable } from "./member-table.ts";
import { checkName, type MembershipHooks, type MembershipInit } from "./membership-init.ts";
import { PeerLog } from "./peer-log.ts";
import { type GossipProfile, lanProfile } from "./profile.ts";
import { versionBytes } from "./versions.ts";

/** Objects that the parts of one gossip node share. */
export interface NodeContext {
  readonly self: string;
  readonly profile: GossipProfile;
  /** This node's protocol versions, encoded for its alive messages. */
  readonly versions: Uint8Array;
  /** Undefined if the node does not encrypt. */
  readonly keyring: Keyring | undefined;
  readonly timers: TimerGroup;
  readonly random: Random;
  readonly log: GossipLog;
  readonly peerLog: PeerLog;
  readonly counters: GossipCounters;
  readonly table: MemberTable;
  readonly queue: BroadcastQueue;
  readonly awareness: Awareness;
  /** Exceptions of the delegate are caught, logged and counted. */
  readonly delegate: ClusterDelegate;
  /** Exceptions of the hooks are caught, logged and counted. */
  readonly hooks: MembershipHooks;
  /** Limit of known nodes, dead ones included. Further nodes are ignored. */
  readonly maxMembers: number;
}

/** Observes members that join or go. It is called before the delegate. */
export interface MemberObserver {
  joined(member: Member): void;
  gone(member: Member): void;
}

/** Creates the objects that the parts of a node share. Throws INVALID_NAME. */
export function createContext(init: MembershipInit, observer: MemberObserver): NodeContext {
  checkName(init.name);
  const { log, random } = init.environment;
  const profile = init.profile ?? lanProfile;
  const timers = new TimerGroup(init.environment.timers);
  const counters = newGossipCounters();
  const guard = new Guard(log, counters, timers);
  return {
    self: init.name,
    profile,
    versions: versionBytes(init.delegateVersions),
    keyring: init.keyring,
    timers,
    random,
    log,
    counters,
    peerLog: new PeerLog(log, timers, counters),
    table: new MemberTable(random),
    queue: new BroadcastQueue(),
    awareness: new Awareness(profile.awarenessMaxMultiplier),
    delegate: observed(guardedDelegate(init.delegate, guard), observer),
    hooks: guardedHooks(init.hooks ?? {}, guard),
    maxMembers: Math.min(init.maxMembers ?? wireLimits.nodes, wireLimits.nodes),
  };
}

function observed(delegate: ClusterDelegate, observer: MemberObserver): ClusterDelegate {
  return {
    ...delegate,
    joined: (member) => {
      observer.joined(member);
      delegate.joined(member);
    },
    gone: (member) => {
      observer.gone(member);
      delegate.gone(member);
    },
  };
}
