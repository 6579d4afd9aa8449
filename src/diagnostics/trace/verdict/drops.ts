import {
  boundTableName,
  closedTableName,
  encryptionTableName,
  exposedTableName,
  overlayTableName,
  policyTableName,
  serviceTableName,
  tableName,
} from "../../../linux/kernel/index.ts";
import { allowedAddressesLabel } from "../../../network/policy-rules/index.ts";
import type { RuleMatch, TraceEvent } from "../evidence.ts";
import { isOwnRule, ruleLine } from "./hops.ts";
import {
  capitalized,
  linkOf,
  type NetnsView,
  nameAt,
  netnsWith,
  ownerOf,
  type PathStep,
  packetText,
  repairAdvice,
  type TraceContext,
  type TraceFailure,
} from "./trace-context.ts";

/** Returns the rule that dropped or queued the packet after this trace event, if any. */
export function dropAfter({ rules }: TraceEvent): RuleMatch | undefined {
  const last = rules.at(-1);
  return last?.verdict === "drop" || last?.verdict === "queue" ? last : undefined;
}

/** Explains why `rule` dropped the packet at `step`. `forward` is the forward path. */
export function explainDrop(
  ctx: TraceContext,
  forward: readonly PathStep[],
  step: PathStep,
  rule: RuleMatch,
): TraceFailure {
  if (!isOwnRule(rule)) return firewallDrop(ctx, step.ns, step, rule);
  if (rule.table.endsWith(` ${policyTableName}`)) return policyDrop(ctx, forward, step, rule);
  const detail = `by weft: ${ruleLine(rule)}`;
  const failure = weftDrop(ctx, forward, step, rule);
  return failure === undefined ? firewallDrop(ctx, step.ns, step, rule) : { ...failure, detail };
}

function policyDrop(
  ctx: TraceContext,
  forward: readonly PathStep[],
  step: PathStep,
  rule: RuleMatch,
): TraceFailure {
  const { ns } = step;
  const { denial } = ns.node.decisions?.find(({ probe }) => probe === ctx.probe) ?? {};
  const detail = `by weft: ${ruleLine(rule)}`;
  if (denial !== undefined && rule.chain.startsWith("refuse"))
    return {
      cause: "policy",
      verdict: `${denial.client} may not reach ${denial.server}: ${denial.reason}.`,
      advice: denial.advice.join("\n"),
      detail: `by a policy: ${denial.reason}`,
    };
  const forged = spoofedSource(ctx, forward);
  if (forged !== undefined)
    return {
      ...forged,
      detail,
      advice: `${forged.advice} If the container needs that address, give it the label ${allowedAddressesLabel}.`,
    };
  return {
    cause: "policy",
    verdict: `The network has policies, and on ${ns.name} their rule "${rule.text}" drops ${packetText(step)}.`,
    advice: `Run \`weft doctor\` on ${ns.name}. docs/internals/policy.md says what each chain is for.`,
    detail,
  };
}

/** Attributes a drop to a firewall rule that weft didn't create. */
export function firewallDrop(
  ctx: TraceContext,
  ns: NetnsView,
  packet: TraceEvent,
  rule: RuleMatch,
): TraceFailure {
  const [from, to] = [packet.source, packet.destination].map((address) => nameAt(ctx, ns, address));
  const detail = `by ${isOwnRule(rule) ? "a user's rule" : "another firewall"}: ${ruleLine(rule)}`;
  const where = `${ns.container === "" ? "on" : "in"} ${ns.name}`;
  const culprit =
    rule.handle === undefined
      ? `the policy of ${rule.table} ${rule.chain}`
      : `the rule "${rule.text}" of ${rule.table} ${rule.chain}`;
  const list = `\`nft -a list chain ${rule.table} ${rule.chain}\` ${where} shows the chain.`;
  const failure = (verdict: string, advice: string): TraceFailure => ({
    cause: "firewall",
    verdict,
    advice: `${advice} ${list}`,
    detail,
  });
  if (rule.verdict === "queue")
    return failure(
      `${capitalized(where)}, ${culprit} hands ${packetText(packet)} to a program, which does not pass it on.`,
      "Let that program accept it.",
    );
  if (packet.layer === "neighbor")
    return failure(
      `${capitalized(where)}, ${culprit} drops ARP or neighbor discovery, so nobody finds a MAC address.`,
      "Let these packets pass.",
    );
  if (packet.layer === "inner")
    return failure(
      `${capitalized(where)}, ${culprit} drops ${packetText(packet)}.`,
      rule.handle === undefined
        ? "Add a rule that accepts this traffic."
        : "Remove the rule, or accept this traffic before it.",
    );
  const traffic = packet.layer === "esp" ? "ESP" : `UDP port ${packet.destinationPort}`;
  const isLeaving = packet.hook === "output" || packet.hook === "postrouting";
  return failure(
    isLeaving
      ? `${ns.name} does not let ${traffic} out to ${to}: ${culprit} drops it.`
      : `${ns.name} does not accept ${traffic} from ${from}: ${culprit} drops it.`,
    "Open it between all nodes.",
  );
}

const balancerTables = [serviceTableName, boundTableName, exposedTableName];

/** Explains a drop in one of weft's tables. Returns undefined if a user added the rule. */
function weftDrop(
  ctx: TraceContext,
  forward: readonly PathStep[],
  step: PathStep,
  rule: RuleMatch,
): TraceFailure | undefined {
  const { ns } = step;
  const { chain } = rule;
  const table = rule.table.slice(rule.table.indexOf(" ") + 1);
  if (balancerTables.includes(table)) return noTask(step);
  if (table === encryptionTableName) return missingIpsec(ctx, step);
  if (
    table === tableName &&
    !["raw", "outsiders", "related", "input", "forward", "to-others", "to-docker", "spoofed"].includes(chain)
  )
    return undefined;
  const forged = spoofedSource(ctx, forward);
  if (forged !== undefined) return forged;
  if (table === overlayTableName && chain === "receiving")
    return {
      cause: "unknown-peer",
      verdict: `${ns.name} takes no tunnel from ${step.source}, because it knows no node there that shares a network with it.`,
      advice: `Run \`weft doctor\` on ${ns.name}: it has to hear the other node by gossip, and no router may change the tunnel's addresses or ports.`,
    };
  if (table === overlayTableName && chain === "fragments" && linkOf(ns, step.in)?.vni !== undefined)
    return {
      cause: "tunnel-down",
      verdict: `On ${ns.name}, the tunnel ${step.in} is no port of its bridge.`,
      ...repairAdvice(ns),
    };
  if (table === overlayTableName && chain === "to-control")
    return {
      cause: "isolated",
      verdict: `${ns.name} keeps containers away from the cluster's manager, etcd and gossip ports.`,
      advice: "To query the cluster from a container, mount the discovery socket.",
    };
  if (table === overlayTableName && chain === "input")
    return {
      cause: "isolated",
      verdict: `Containers on an internal overlay network cannot connect to their host, ${ns.name}.`,
      advice: "Also connect the container to a network that is not internal.",
    };
  if (table === closedTableName)
    return closedNetwork(linkOf(ns, linkOf(ns, step.in)?.bridge ?? step.in)?.network);
  const separated = step.hook === "forward" ? notForwarded(ctx, forward, step) : undefined;
  return (
    separated ?? {
      cause: "isolated",
      verdict: `On ${ns.name}, weft's rule "${rule.text}" of ${rule.table} ${chain} drops ${packetText(step)}.`,
      advice: "docs/internals/packet-path.md says what each of weft's chains keeps apart.",
    }
  );
}

function noTask({ ns, destination }: PathStep): TraceFailure {
  const name =
    (ns.container === "" ? ns.node.meshService : undefined) ?? ownerOf(ns, destination)?.name ?? destination;
  const isDrift = ns.node.drift?.some((one) =>
    balancerTables.some((table) => one.identity.includes(`${table} slots`)),
  );
  if (isDrift)
    return {
      cause: "missing-vip",
      verdict: `${ns.name} has lost its list of the tasks of service ${name}.`,
      ...repairAdvice(ns),
    };
  return {
    cause: "no-task",
    verdict: `Service ${name} has no task that takes connections, as far as ${ns.node.name} knows.`,
    advice: `\`weft service ps ${name}\` says why. If tasks run there, \`weft status\` says whether the nodes hear each other.`,
  };
}

export function missingIpsec(ctx: TraceContext, { ns, source, destination, hook }: PathStep): TraceFailure {
  const peer = nameAt(ctx, ns, hook === "output" || hook === "postrouting" ? destination : source);
  return {
    cause: "missing-ipsec",
    verdict: `The network is encrypted, and ${ns.name} lacks the IPsec state or policy for ${peer}.`,
    ...repairAdvice(ns),
  };
}

/** Reports a failure if the source sent from an address that weft didn't assign to it. */
export function spoofedSource(
  { source }: TraceContext,
  forward: readonly PathStep[],
): TraceFailure | undefined {
  const sent = forward.findLast(({ ns }) => ns === source);
  const endpoint = source?.endpoints.find(
    ({ mac }) => mac !== undefined && mac === linkOf(source, sent?.out)?.mac,
  );
  if (sent === undefined || endpoint === undefined || endpoint.addresses.includes(sent.source))
    return undefined;
  return {
    cause: "foreign-source",
    verdict: `${sent.ns.name} sends from ${sent.source}, but its address on network ${endpoint.network} is ${endpoint.addresses.join(" or ")}.`,
    advice: `Remove the address, the route or the NAT rule in ${sent.ns.name} that chooses ${sent.source}.`,
  };
}

export function closedNetwork(network = ""): TraceFailure {
  return {
    cause: "isolated",
    verdict: `Network ${network} keeps its containers apart: it has the option enable_icc=false.`,
    advice: "Connect both containers to a network without this option, or use a published port.",
  };
}

function notForwarded(
  ctx: TraceContext,
  forward: readonly PathStep[],
  step: PathStep,
): TraceFailure | undefined {
  const { ns, direction, destination } = step;
  const [from, to] = [step.in, step.out].map((name) => linkOf(ns, name)?.network);
  const entry = forward.find(
    (one, at) =>
      one.ns.container === "" &&
      one.destination !== forward[at - 1]?.destination &&
      one.layer === "inner" &&
      one.edge === "end",
  )?.ns;
  if (direction === "back" && entry?.node.meshService !== undefined && entry !== ns)
    return {
      cause: "missing-mesh-rules",
      verdict: `The probe came by the routing mesh of ${entry.name}, but the task answers by ${ns.name}: it has lost its rules for the mesh.`,
      ...repairAdvice(ns),
    };
  if (direction === "back") return undefined;
  const target = nameAt(ctx, ns, destination);
  const receiver = netnsWith(ctx, ns, destination);
  if (to === undefined && receiver?.node === ns.node && receiver.container !== "")
    return {
      cause: "no-route",
      verdict: `${ns.name} routes the packets for ${target} to ${step.out}, and not to the bridge of its network.`,
      advice: `A rule or a route of another program takes them, such as a VPN's. \`weft doctor\` on ${ns.name} says how to mend that.`,
    };
  if (from !== undefined && from === to) return closedNetwork(from);
  if (from !== undefined && to !== undefined)
    return {
      cause: "no-shared-network",
      verdict: `The probe comes from network ${from}, and ${target} is on network ${to}. weft keeps networks apart.`,
      advice: `Connect both to one network, as by \`weft network connect ${to} ${ctx.container}\`, or publish the port.`,
    };
  if (to !== undefined)
    return {
      cause: "unpublished-port",
      verdict: `${target} is on network ${to}, and other machines reach only its published ports.`,
      advice: `Publish the port, and use the address of ${ns.name}.`,
    };
  return undefined;
}
