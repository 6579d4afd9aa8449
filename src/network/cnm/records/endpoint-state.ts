// An endpoint's states, in the order that it passes through them:
//
//   allocated     It has a name and addresses. The driver doesn't know about it.
//   creating      The driver's createEndpoint may have been called. Stored only for plugins: see `writeAhead`.
//   disconnected  It exists and has no sandbox. An endpoint that is created by a connect skips this state.
//   joining       The driver's join may have been called.
//   connecting    The join is on disk, but some kernel objects may be missing.
//   connected     Its interface is up and its names are published.
//   leaving       Its interface is being removed, and then the driver's leave is called. See `afterLeave`.
//   deleting      The driver's deleteEndpoint is called, and then the addresses are released.
//
// Only `connecting` and `connected` endpoints have a plan. After an error or a crash, `creating` and `joining`
// are rolled back by `abandoned`. A commit of `connecting` that fails goes back to `joining` by itself. Recovery
// completes `connecting`, `leaving` and `deleting`.

import type { EndpointRecord, JoinRecord } from "./records.ts";

/** An endpoint that is part of a sandbox. */
export type ConnectedEndpoint = Extract<EndpointRecord, { readonly join: JoinRecord }>;

export function isConnected(endpoint: EndpointRecord | undefined): endpoint is ConnectedEndpoint {
  return endpoint?.state === "connecting" || endpoint?.state === "connected";
}

/** Whether an endpoint has been deleted. Its name is free, but its addresses are still in use. */
export function isDeleted(endpoint: EndpointRecord): boolean {
  return (endpoint.state === "leaving" ? endpoint.afterLeave : endpoint.state) === "deleting";
}

/** Whether users can see an endpoint: its creation has succeeded, and they haven't deleted it. */
export function isVisible(endpoint: EndpointRecord): boolean {
  return !isDeleted(abandoned(endpoint));
}

/** Returns the record that rolls back a driver call whose outcome is unknown. Other states are unchanged. */
export function abandoned(endpoint: EndpointRecord): EndpointRecord {
  switch (endpoint.state) {
    case "allocated":
    case "creating":
      return { ...endpoint, state: "deleting" };
    case "joining":
      return { ...endpoint, state: "leaving" };
    default:
      return endpoint;
  }
}

/** Returns the record of an endpoint whose kernel objects all exist. Other states are unchanged. */
export function markedConnected(endpoint: EndpointRecord): EndpointRecord {
  return endpoint.state === "connecting" ? { ...endpoint, state: "connected" } : endpoint;
}

/** Returns the fields that an endpoint has in every state. */
export function withoutState(endpoint: EndpointRecord) {
  if (!("afterLeave" in endpoint)) return { ...endpoint, join: undefined };
  const { afterLeave: _, published: __, ...rest } = endpoint;
  return { ...rest, join: undefined };
}
