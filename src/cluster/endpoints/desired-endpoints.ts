// Decides which of another node's endpoints this host installs. The kernel forwards packets without the daemon,
// so losing gossip with a node never removes its endpoints. Removing a backend or marking it as silent resets
// its connections, and therefore requires a signed list without it or a host that is down.

import { deepEqual } from "../../core/index.ts";
import type { RemoteRecord, RemoteUpdate } from "../../network/cnm/index.ts";
import type { HostState } from "../liveness/silent-hosts.ts";
import type { ShutdownNotice } from "../protocol.ts";

type Endpoints = readonly RemoteRecord[];

/** What this host knows about one node on one network. */
export interface NodeView {
  /** The complete list that the node last signed, or undefined if gossip hasn't delivered one. */
  readonly gossiped: Endpoints | undefined;
  /** The endpoints that this host has now. They persist across restarts. */
  readonly installed: Endpoints;
  readonly notice: { readonly reason: ShutdownNotice["Reason"]; readonly endpoints: Endpoints } | undefined;
  /** Whether gossip has marked the node's daemon as failed. */
  readonly hasFailed: boolean;
  readonly host: HostState;
}

/** Returns the endpoints to install. `validate` filters out those that contradict the managers' records. */
export function desiredEndpoints(view: NodeView, validate: (claimed: Endpoints) => Endpoints): Endpoints {
  const { gossiped, notice, hasFailed, host } = view;
  const withAway = (endpoints: Endpoints): Endpoints =>
    hasFailed || notice !== undefined ? endpoints.map((one) => ({ ...one, away: true })) : endpoints;
  if (gossiped !== undefined && !hasFailed) return withAway(validate(gossiped));

  const endpoints = validate(lastKnown(view));
  if (host === "up") return withAway(endpoints);
  // The host may reboot without weft's VXLAN firewall rules, so stop accepting its tunnel traffic.
  if (notice?.reason === "shutdown") return [];
  return endpoints.map((one) =>
    host === "unconfirmed" && one.backend !== undefined
      ? { ...one, away: true, backend: { ...one.backend, weight: 0 } } // drains, but keeps its connections
      : { ...one, silent: true },
  );
}

/** Returns the endpoints of a node that gossip can't reach. */
function lastKnown({ gossiped, installed, notice, host }: NodeView): Endpoints {
  // Peers keep relaying a stopped host's last list, which must not bring its endpoints back.
  const hasStopped =
    host === "down" || notice?.reason === "shutdown" || installed.some(({ silent }) => silent);
  const known = hasStopped ? installed : (gossiped ?? installed);
  const noticed = notice?.endpoints ?? [];
  const ids = new Set(noticed.map(({ id }) => id));
  return [...noticed, ...known.filter(({ id }) => !ids.has(id))];
}

/** Dates the joins that seem to be in the future by this host's clock, so that their first connections count. */
export function withLearnedTimes(desired: Endpoints, installed: Endpoints, now: number): Endpoints {
  const previous = new Map(installed.map((one) => [one.id, one]));
  return desired.map((one) => {
    const known = previous.get(one.id);
    const learned = known !== undefined && known.since === one.since ? known.learned : now;
    return learned !== undefined && learned < (one.since ?? 0) ? { ...one, learned } : one;
  });
}

/** Returns the updates that turn `installed` into `desired`, removals first. */
export function endpointUpdates(installed: Endpoints, desired: Endpoints): readonly RemoteUpdate[] {
  const previous = new Map(installed.map((one) => [one.id, one]));
  const kept = new Set(desired.map(({ id }) => id));
  const removed = installed.filter(({ id }) => !kept.has(id));
  const changed = desired.filter((one) => !deepEqual(previous.get(one.id), one));
  return [
    ...removed.map(({ id }): RemoteUpdate => ({ kind: "end", id })),
    ...changed.map((endpoint): RemoteUpdate => ({ kind: "endpoint", endpoint })),
  ];
}
