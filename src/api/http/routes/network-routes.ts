import { z } from "zod";
import {
  Created,
  Exposure,
  Network,
  NetworkConnect,
  NetworkCreate,
  NetworkDisconnect,
  PruneReport,
} from "../../schema/index.ts";
import { type AnyRoute, FiltersText, flag, plannedRoute, route } from "../route.ts";

/** Routes for networks and their connections to sandboxes. */
export const networkRoutes: readonly AnyRoute[] = [
  plannedRoute({
    method: "POST",
    path: "/v1/networks",
    operation: "createNetwork",
    summary: "Creates a network.",
    body: NetworkCreate,
    answer: { kind: "json", status: 201, schema: Created },
    run: ({ networks }, { body }) => networks.createNetwork(body),
  }),
  route({
    method: "GET",
    path: "/v1/networks",
    operation: "networks",
    summary: "Lists networks in the order of their creation, without their containers.",
    query: z.strictObject({ filters: FiltersText }),
    answer: { kind: "list", item: Network },
    run: ({ networks }, { query }) => networks.networks(query.filters),
  }),
  plannedRoute({
    method: "POST",
    path: "/v1/networks/prune",
    operation: "pruneNetworks",
    summary: "Removes the networks that no sandbox uses.",
    query: z.strictObject({ filters: FiltersText }),
    answer: { kind: "json", status: 200, schema: PruneReport },
    run: ({ networks }, { query }) => networks.pruneNetworks(query.filters),
  }),
  route({
    method: "GET",
    path: "/v1/networks/{network}",
    operation: "network",
    summary: "Describes a network.",
    query: z.strictObject({
      verbose: flag("Also return the network's interface and the number of addresses in use."),
    }),
    answer: { kind: "json", status: 200, schema: Network },
    run: ({ networks }, { reference, query }) => networks.network(reference, query),
  }),
  plannedRoute({
    method: "DELETE",
    path: "/v1/networks/{network}",
    operation: "removeNetwork",
    summary: "Removes a network that no sandbox uses.",
    query: z.strictObject({
      force: flag("Remove an overlay network also if a node that does not answer may use it."),
    }),
    answer: { kind: "nothing" },
    run: ({ networks }, { reference, query }) => networks.removeNetwork(reference, query),
  }),
  plannedRoute({
    method: "POST",
    path: "/v1/networks/{network}/connect",
    operation: "connect",
    summary: "Connects a sandbox to a network.",
    body: NetworkConnect,
    answer: { kind: "nothing" },
    run: ({ networks }, { reference, body }) => networks.connect(reference, body),
  }),
  plannedRoute({
    method: "POST",
    path: "/v1/networks/{network}/disconnect",
    operation: "disconnect",
    summary: "Disconnects a sandbox from a network.",
    body: NetworkDisconnect,
    answer: { kind: "nothing" },
    run: ({ networks }, { reference, body }) => networks.disconnect(reference, body),
  }),
  plannedRoute({
    method: "POST",
    path: "/v1/networks/{network}/expose",
    operation: "exposeNetwork",
    summary: "Gives the programs of this host the names and VIPs of a network.",
    answer: { kind: "json", status: 200, schema: Exposure },
    run: ({ networks }, { reference }) => networks.exposeNetwork(reference),
  }),
  plannedRoute({
    method: "POST",
    path: "/v1/networks/{network}/unexpose",
    operation: "unexposeNetwork",
    summary: "Takes the names and VIPs of a network from the programs of this host.",
    answer: { kind: "nothing" },
    run: ({ networks }, { reference }) => networks.unexposeNetwork(reference),
  }),
];
