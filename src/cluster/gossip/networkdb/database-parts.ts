import { pushPullInterval } from "../membership/profile.ts";
import { TimerGroup } from "../timer-group.ts";
import { BulkSyncs } from "./bulk-syncs.ts";
import type { DbState } from "./db-state.ts";
import { Dissemination } from "./dissemination.ts";
import { MessageReceiver } from "./message-receiver.ts";
import { NetworkEvents } from "./network-events.ts";
import { NodeEvents } from "./node-events.ts";
import { TableEvents } from "./table-events.ts";

/** The parts of a started database. */
export interface DatabaseParts {
  readonly state: DbState;
  readonly dissemination: Dissemination;
  readonly bulkSyncs: BulkSyncs;
  readonly tableEvents: TableEvents;
  readonly networkEvents: NetworkEvents;
  readonly nodeEvents: NodeEvents;
  readonly messageReceiver: MessageReceiver;
  readonly periodicTasks: TimerGroup;
}

/**
 * Creates the parts, adds the nodes that the membership layer knows, announces this node and starts the periodic
 * tasks.
 */
export function startParts(state: DbState): DatabaseParts {
  const { environment, options, cluster, nodes } = state;
  const { timers, random } = environment;
  const dissemination = new Dissemination(state);
  const bulkSyncs = new BulkSyncs(state);
  const tableEvents = new TableEvents(state, dissemination);
  const networkEvents = new NetworkEvents(state, tableEvents, (network) => bulkSyncs.memberJoined(network));
  const nodeEvents = new NodeEvents(state, tableEvents, networkEvents, (node) =>
    bulkSyncs.nodeReturned(node),
  );
  const messageReceiver = new MessageReceiver(state, { nodeEvents, networkEvents, tableEvents, bulkSyncs });
  nodes.add(state.self, state.now());
  for (const member of cluster.members()) nodeEvents.joined(member);
  nodeEvents.announce("join");
  const periodicTasks = new TimerGroup(timers);
  const every = (interval: number, task: () => void) => periodicTasks.every(random, () => interval, task);
  const syncInterval = () => pushPullInterval(options.bulkSyncInterval, cluster.members().length);
  every(options.gossipInterval, () => dissemination.tick());
  periodicTasks.every(random, syncInterval, () => void bulkSyncs.syncAll());
  every(options.reapInterval, () => {
    const now = state.now();
    nodeEvents.reap(now);
    for (const { id, tables } of state.networks.values()) {
      tables.reap(now);
      // Repeats the first bulk sync of the network if no member has answered yet.
      bulkSyncs.memberJoined(id);
    }
  });
  return {
    state,
    dissemination,
    bulkSyncs,
    tableEvents,
    networkEvents,
    nodeEvents,
    messageReceiver,
    periodicTasks,
  };
}
