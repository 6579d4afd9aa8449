import type { AddressOwner } from "../evidence.ts";
import { dropAfter, firewallDrop, missingIpsec } from "./drops.ts";
import {
  capitalized,
  destinationText,
  type Frame,
  linkOf,
  type NetnsView,
  netnsWith,
  ownerOf,
  type PathStep,
  packetText,
  repairAdvice,
  routeOf,
  type TraceContext,
  type TraceFailure,
} from "./trace-context.ts";

/** Explains a packet lost after it entered a tunnel or left its host. Undefined for other losses. */
export function beyondHost(ctx: TraceContext, { last, remote }: Frame): TraceFailure | undefined {
  const { ns } = last;
  const link = linkOf(ns, last.out);
  if (link?.vni !== undefined)
    return remote?.vtep && notEncapsulated(ctx, last, remote.vtep, remote.node ?? "");
  if (last.level !== "ip" || link?.network !== undefined || link?.hostEnd !== undefined || last.out === "lo")
    return undefined;

  const owner = ownerOf(ns, last.destination);
  const receiver = netnsWith(ctx, ns, last.destination);
  if (receiver?.node === ns.node) return undefined;
  if (receiver?.container === "") return betweenHosts(ctx, last, receiver);
  if (receiver !== undefined || owner?.kind === "container")
    return {
      cause: "no-shared-network",
      verdict: `${receiver?.name ?? owner?.name} is on an overlay network that ${ctx.container || ns.name} is not on, so ${packetText(last)} has left by ${last.out}.`,
      advice: "Connect both to one overlay network, or publish the port.",
    };
  if (owner?.kind === "node") return untracedNode(ctx, last, owner.name);
  return outside(ctx, last);
}

function notEncapsulated(
  ctx: TraceContext,
  last: PathStep,
  vtep: PathStep["destination"],
  node: string,
): TraceFailure {
  const { ns } = last;
  if (ns.counters.includes("no IPsec state")) return missingIpsec(ctx, { ...last, destination: vtep });
  if (routeOf(ns, vtep) !== undefined)
    return {
      cause: "not-seen",
      verdict: `${capitalized(packetText(last))} has entered the tunnel ${last.out} on ${ns.name}, and no packet for ${node} came out.`,
      advice: `Look at \`ip rule\` and \`ip xfrm policy\` there. \`ip -s link show ${last.out}\` counts the errors.`,
      detail: "in the tunnel",
    };
  return {
    cause: "no-route",
    verdict: `${ns.name} has no route to ${vtep}, where the tunnel to ${node} ends.`,
    advice: `\`ip route get ${vtep}\` on ${ns.name} shows this. Add a route, or remove the one that refuses the packets.`,
  };
}

function betweenHosts(ctx: TraceContext, last: PathStep, receiver: NetnsView): TraceFailure {
  const { ns, layer, source, destination, length } = last;
  const isEsp = (one: NetnsView) =>
    one.traceEvents.filter(
      (sample) => sample.layer === "esp" && sample.source === source && sample.destination === destination,
    );
  const isEncrypted =
    layer === "tunnel" && ns.links.some((link) => link.vni === last.vni && link.isEncrypted);
  for (const host of isEncrypted ? [ns, receiver] : [])
    for (const sample of isEsp(host)) {
      const rule = dropAfter(sample);
      if (rule !== undefined) return firewallDrop(ctx, host, sample, rule);
    }
  const keyless = [ns, receiver].find(({ counters }) => isEncrypted && counters.includes("no IPsec state"));
  if (keyless !== undefined)
    return missingIpsec(ctx, { ...last, ns: keyless, hook: keyless === ns ? "output" : "input" });
  if (isEncrypted && isEsp(receiver).length > 0)
    return {
      cause: "not-seen",
      verdict: `ESP from ${ns.name} arrives at ${receiver.name}, but ${packetText(last)} was not among it.`,
      advice: "Try again.",
    };

  const ingress = receiver.links.find(({ addresses }) => addresses.includes(destination));
  const [host, filtered] = linkOf(ns, last.out)?.hasFilters
    ? [ns, linkOf(ns, last.out)]
    : [receiver, ingress];
  if (filtered?.hasFilters)
    return {
      cause: "not-seen",
      verdict: `${capitalized(packetText(last))} has passed all rules of ${ns.name}, and no rule of ${receiver.name} has seen it. ${filtered.name} on ${host.name} has filters of tc, which weft cannot follow.`,
      advice: `See \`tc filter show dev ${filtered.name} ${host === ns ? "egress" : "ingress"}\` there. If they pass it, look between the two nodes.`,
    };

  const between = `between ${ns.name} and ${receiver.name}`;
  if (ctx.isLarge)
    return {
      cause: "mtu",
      verdict: `The network ${between} loses packets of ${length} bytes. Small packets pass.`,
      advice: `Give the nodes' links the MTU of the narrowest part of that network. \`weft doctor\` on ${ns.name} measures it.`,
    };
  const path = ownerOf(ns, destination)?.wireguard;
  if (path !== undefined) return inWireguard(last, receiver, path);
  const port = `${layer === "tunnel" ? "UDP" : ctx.protocol.toUpperCase()} port ${last.destinationPort}`;
  const traffic = isEncrypted ? "ESP" : last.destinationPort === undefined ? "ICMP" : port;
  return {
    cause: "underlay",
    verdict: `${traffic} from ${ns.name} does not reach ${receiver.name}: ${packetText(last)} has passed all rules of the one, and no rule of the other has seen it.`,
    advice: `Open it in what lies ${between}, such as a provider's firewall, a security group, or an XDP program on ${receiver.name}.`,
    detail: between,
  };
}

function inWireguard(
  last: PathStep,
  { name }: NetnsView,
  { relay, isUp }: NonNullable<AddressOwner["wireguard"]>,
): TraceFailure {
  const ends = `${last.ns.name} and ${name}`;
  const lost = {
    cause: "underlay",
    verdict: `WireGuard does not carry ${packetText(last)} from ${last.ns.name} to ${name}${relay === undefined ? "" : ` by the relay ${relay}`}. The nodes' own probes ${isUp ? "pass" : "find no way either"}.`,
    detail: `between ${ends}`,
  } as const;
  if (!isUp)
    return {
      ...lost,
      advice: `${ends} have to reach each other, or the same relay, on WireGuard's UDP port. \`weft doctor\` on ${last.ns.name} names the addresses that it tries.`,
    };
  const firewall =
    relay === undefined ? "" : ` If it stays so, look at the rules for forwarded packets on ${relay}.`;
  return { ...lost, advice: `Try again: the way may have changed a moment ago.${firewall}` };
}

/** Reports that the packet went to a node that returned no trace report. */
function untracedNode({ nodes, outcome }: TraceContext, last: PathStep, name: string): TraceFailure {
  const { failure: reason = "it was not asked", needsManager } =
    nodes.find((node) => node.name === name) ?? {};
  return {
    cause: "not-seen",
    verdict: `${last.ns.name} has sent ${packetText(last)} to ${name}, and what became of it there was not seen: ${reason}.${outcome.errno === "ECONNREFUSED" ? " A refusal came back, so probably nobody listens on that port." : ""}`,
    quotedError: reason,
    advice: needsManager
      ? "Run the same trace on a manager: it follows the probe over all nodes."
      : `\`weft status\` says how ${name} is.`,
    detail: `what ${name} does with it`,
  };
}

function outside(ctx: TraceContext, last: PathStep): TraceFailure {
  const { ns, source, out } = last;
  const { errno } = ctx.outcome;
  const sender = netnsWith(ctx, ns, source);
  const isUntranslated =
    ns.container === "" && sender !== undefined && sender !== ns && last.direction === "there";
  if (last.direction === "back")
    return {
      cause: "no-route",
      verdict: `${ns.name} sends the answer for ${last.destination} out by ${out}, and not back the way that the probe came.`,
      advice: `See \`ip route get ${last.destination}\` there.`,
    };
  if (
    isUntranslated &&
    ns.node.drift?.some((one) => /masq[46]|snat[46]|^nft-table .*inet weft( |$)/.test(one.identity))
  )
    return {
      cause: "no-masquerade",
      verdict: `${ns.name} has lost its masquerading, so the probe has left with the address of ${sender.name}, ${source}.`,
      ...repairAdvice(ns),
    };
  const target = destinationText(last);
  if (errno === "ECONNREFUSED")
    return {
      cause: "refused",
      verdict: `${target} refuses the probe, or a firewall on the way does.`,
      advice: "See whether a server listens there.",
      detail: `beyond ${out}`,
    };
  const result =
    errno === undefined ? "no answer came" : `a router has said that it cannot be delivered (${errno})`;
  const hints = [
    ...(isUntranslated ? [`It was not masqueraded, so the routers need a route to ${source}.`] : []),
    ...(ctx.isLarge ? ["Small packets pass, so the way may have a smaller MTU."] : []),
    ...(ctx.protocol === "udp" && errno === undefined
      ? ["Many UDP servers do not answer what they do not understand."]
      : []),
  ];
  return {
    cause: "not-seen",
    verdict: `The probe has left ${ns.name} by ${out}, and ${result}. What happens beyond was not seen.`,
    advice: [...hints, `Look at ${target} and at the firewalls before it.`].join(" "),
    detail: `beyond ${out}`,
  };
}
