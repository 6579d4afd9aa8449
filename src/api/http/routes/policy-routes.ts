import { z } from "zod";
import {
  FlowReport,
  PolicyApply,
  PolicyInfo,
  PolicyMatrix,
  PolicyRemove,
  PolicyReport,
} from "../../schema/index.ts";
import { type AnyRoute, FiltersParam, flag, route } from "../route.ts";

const text = (description: string) => z.string().min(1).max(300).optional().meta({ description });

/** Routes for network policies and flow logs. */
export const policyRoutes: readonly AnyRoute[] = [
  route({
    method: "POST",
    path: "/v1/policies",
    operation: "applyPolicies",
    summary: "Creates or replaces policies. Returns once all reachable nodes are enforcing them.",
    body: PolicyApply,
    response: { kind: "json", status: 200, schema: PolicyReport },
    run: ({ policies }, { body }) => policies.applyPolicies(body),
  }),
  route({
    method: "GET",
    path: "/v1/policies",
    operation: "policies",
    summary: "Lists policies for local and cluster networks.",
    query: z.strictObject({ filters: FiltersParam }),
    response: { kind: "list", item: PolicyInfo },
    run: ({ policies }, { query }) => policies.policies(query.filters),
  }),
  route({
    method: "GET",
    path: "/v1/policies/{policy}",
    operation: "policy",
    summary: "Describes a policy.",
    response: { kind: "json", status: 200, schema: PolicyInfo },
    run: ({ policies }, { reference }) => policies.policy(reference),
  }),
  route({
    method: "POST",
    path: "/v1/policy-removals",
    operation: "removePolicies",
    summary: "Removes one or more policies together, unless that would break a test in a remaining policy.",
    body: PolicyRemove,
    response: { kind: "json", status: 200, schema: PolicyReport },
    run: ({ policies }, { body }) => policies.removePolicies(body.Names),
  }),
  route({
    method: "GET",
    path: "/v1/networks/{network}/matrix",
    operation: "policyMatrix",
    summary: "Returns the reachability matrix for a network.",
    response: { kind: "json", status: 200, schema: PolicyMatrix },
    run: ({ policies }, { reference }) => policies.matrix(reference),
  }),
  route({
    method: "GET",
    path: "/v1/flows",
    operation: "flows",
    summary:
      "Returns open connections and flows denied by policy in the last 10 minutes. Managers return flows from all nodes.",
    query: z.strictObject({
      follow: flag("Stream updates about once per second."),
      denied: flag("Only return flows that were denied, or would be denied by a policy in audit mode."),
      network: text("Only return flows to or from this network."),
      from: text("Filter by source: a container, service, node, IP address, or subnet."),
      to: text(
        "Filter by destination: any value accepted by `from`, or a domain name such as *.example.org.",
      ),
      port: text("Filter by port or port range, optionally followed by /tcp, /udp, or /sctp."),
    }),
    response: { kind: "lines", item: FlowReport },
    notMeasured: true,
    run: ({ policies }, { query, signal }) => policies.flows({ ...query, signal }),
  }),
];
