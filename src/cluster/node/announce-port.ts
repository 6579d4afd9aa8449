import { type Id, isWeftError, messageOf, WeftError } from "../../core/index.ts";
import { managerRoutes } from "../manager/routes.ts";
import type { NodeFacts } from "../protocol.ts";
import { mayRelay, whyRelayIsNeeded } from "../wireguard/relays.ts";
import { seenTable } from "../wireguard/seen-table.ts";
import { isManagerAway } from "./managers.ts";
import type { QuorumParts } from "./quorum.ts";

/** How long a new record may take from a manager to the other nodes, in ms. */
const newsWithinMs = 2000;

/**
 * Tells all nodes of the new port of WireGuard in `facts`, while the former one works. A NAT lets in nothing from a port that its node does
 * not know. Throws NODE_IN_USE for a relay whose move could cut nodes off for good, and a manager's refusals.
 */
export async function announcePort(parts: QuorumParts, facts: NodeFacts): Promise<void> {
  const { session, records, clock } = parts;
  const { own } = records;
  if (own === undefined || own.wireguard?.port === facts.Wireguard?.Port) return;
  const isRelaying = mayRelay(own) && !isWeftError(session.startFailure, "PORT_IN_USE");
  if (isRelaying) refuseSilentNodes(parts);
  try {
    await session.managers.call(managerRoutes.update, { ...facts, Mtu: own.mtu ?? facts.Mtu });
  } catch (error) {
    if (!isManagerAway(error)) throw error;
    if (isRelaying) throw refusal(`the managers cannot tell them now: ${messageOf(error)}`);
  }
  await clock.sleep(newsWithinMs);
}

/** A node that returns can ask a manager for its new port outside the tunnel. It cannot ask a worker. */
function refuseSilentNodes({ session, records }: QuorumParts): void {
  const { own, nodes } = records;
  const answers = (node: Id) => session.gossip?.isAlive(node) === true;
  const silent = nodes.find(({ id }) => !answers(id));
  if (own?.role !== "worker" || silent === undefined) return;
  if (whyRelayIsNeeded(own, { nodes, answers, seenAt: (id) => records.get(seenTable, id) }) !== undefined)
    throw refusal(`${silent.hostname} does not answer: start or remove that node first`);
}

function refusal(why: string): WeftError {
  return new WeftError(
    "NODE_IN_USE",
    `this node is a relay, so all nodes have to hear of its new port, but ${why}`,
  );
}
