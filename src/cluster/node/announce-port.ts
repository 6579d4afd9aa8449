import { type Id, isWeftError, messageOf, WeftError } from "../../core/index.ts";
import { managerRoutes } from "../manager/routes.ts";
import type { NodeFacts } from "../protocol.ts";
import { mayRelay, whyRelayIsNeeded } from "../wireguard/relays.ts";
import { seenTable } from "../wireguard/seen-table.ts";
import { isManagerAway } from "./managers.ts";
import type { QuorumParts } from "./quorum.ts";

/** Time allowed for a record to propagate from a manager to all nodes. */
const newsWithinMs = 2000;

/**
 * Announces a new WireGuard port while the old one still works, because a peer's NAT drops packets from ports
 * it has not sent to. Throws NODE_IN_USE if moving a relay could permanently disconnect other nodes, or any
 * error the manager returns.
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

/** An offline node can later ask a manager for its new port outside the tunnel, but not a worker. */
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
