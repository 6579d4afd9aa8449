import { compact, isWeftError } from "../../core/index.ts";
import type { MemberRecord } from "./member-record.ts";
import { type FactSources, nodeFacts, withChoice } from "./node-facts.ts";
import { inCluster } from "./node-records.ts";
import type { QuorumParts } from "./quorum.ts";

/** How long the command waits for the manager's records, in ms. */
const recordsWithinMs = 5000;

/**
 * Gives a node the addresses that it cannot find by itself: a manager's, if it has lost all, and its own, if the host no longer has the
 * chosen ones. The node keeps its identity, and its containers keep their networks. Throws IN_CLUSTER if the node lacks nothing or the
 * address leads to another cluster, INVALID_OPTION, and the errors of Managers.moveTo(); then nothing has changed.
 */
export async function rejoin(
  host: FactSources,
  { session, records }: QuorumParts,
  { manager, advertise, dataPath }: Pick<MemberRecord, "manager" | "advertise" | "dataPath">,
): Promise<MemberRecord> {
  if (session.removal !== undefined) throw session.removal;
  const isWorker = records.joined.management === undefined;
  const lacksManager = isWorker && (await session.managers.survey()).length === 0;
  const lacksAddress = await nodeFacts(host, records.joined).then(
    () => false,
    () => true, // the next call throws the reason, unless the user has named another address
  );
  if (!lacksManager && !lacksAddress) throw inCluster();

  const wanted = compact({ advertise, dataPath });
  const isChosen = Object.keys(wanted).length > 0;
  const chosen = isChosen ? [] : (records.joined.chosen ?? []);
  const facts = await nodeFacts(host, { ...records.joined, manager, ...wanted, chosen });
  try {
    if (lacksManager) await session.managers.moveTo(manager);
  } catch (error) {
    throw isWeftError(error, "CERTIFICATE_REFUSED") ? inCluster() : error;
  }
  await records.putMember({ ...records.joined, ...wanted, chosen: withChoice(chosen, facts) });
  await session.follower.followNow(recordsWithinMs);
  await session.update();
  return records.joined;
}
