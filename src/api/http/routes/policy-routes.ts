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
    summary: "Creates or replaces policies. Answers when every node that answers enforces them.",
    body: PolicyApply,
    response: { kind: "json", status: 200, schema: PolicyReport },
    run: ({ policies }, { body }) => policies.applyPolicies(body),
  }),
  route({
    method: "GET",
    path: "/v1/policies",
    operation: "policies",
    summary: "Lists the policies of this host's networks and of the cluster's.",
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
    summary: "Removes some policies together, unless a test of another policy would fail.",
    body: PolicyRemove,
    response: { kind: "json", status: 200, schema: PolicyReport },
    run: ({ policies }, { body }) => policies.removePolicies(body.Names),
  }),
  route({
    method: "GET",
    path: "/v1/networks/{network}/matrix",
    operation: "policyMatrix",
    summary: "Returns who may reach whom on a network.",
    response: { kind: "json", status: 200, schema: PolicyMatrix },
    run: ({ policies }, { reference }) => policies.matrix(reference),
  }),
  route({
    method: "GET",
    path: "/v1/flows",
    operation: "flows",
    summary:
      "Returns the open connections, and what policies have refused in the last 10 minutes. A manager returns those of all nodes.",
    query: z.strictObject({
      follow: flag("Go on with what is new, about each second."),
      denied: flag("Only what is denied, or what an audited policy would deny."),
      network: text("Only the flows with an end on this network."),
      from: text("The client: a container, a service, a node, an address or a subnet."),
      to: text("The server, in the same forms, or a name such as *.example.org."),
      port: text("A port or a range, perhaps with /tcp, /udp or /sctp."),
    }),
    response: { kind: "lines", item: FlowReport },
    notMeasured: true,
    run: ({ policies }, { query, signal }) => policies.flows({ ...query, signal }),
  }),
];
