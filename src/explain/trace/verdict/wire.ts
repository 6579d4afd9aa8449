import type { Owner } from "../evidence.ts";
import { byFirewall, dropAfter, missingIpsec } from "./drops.ts";
import {
  capitalized,
  destinationText,
  type Failure,
  type Frame,
  holderOf,
  linkOf,
  ownerOf,
  packetText,
  repairOn,
  routeOf,
  type Scene,
  type SeenPlace,
  type Step,
} from "./scene.ts";

/** Explains a packet lost after it entered a tunnel or left its host. Undefined for other losses. */
export function beyondHost(scene: Scene, { last, remote }: Frame): Failure | undefined {
  const { place } = last;
  const link = linkOf(place, last.out);
  if (link?.vni !== undefined)
    return remote?.vtep && notEncapsulated(scene, last, remote.vtep, remote.node ?? "");
  if (last.level !== "ip" || link?.network !== undefined || link?.hostEnd !== undefined || last.out === "lo")
    return undefined;

  const owner = ownerOf(place, last.destination);
  const receiver = holderOf(scene, place, last.destination);
  if (receiver?.node === place.node) return undefined;
  if (receiver?.container === "") return betweenHosts(scene, last, receiver);
  if (receiver !== undefined || owner?.kind === "container")
    return {
      cause: "no-shared-network",
      verdict: `${receiver?.name ?? owner?.name} is on an overlay network that ${scene.container || place.name} is not on, so ${packetText(last)} has left by ${last.out}.`,
      advice: "Connect both to one overlay network, or publish the port.",
    };
  if (owner?.kind === "node") return unseenNode(scene, last, owner.name);
  return outside(scene, last);
}

function notEncapsulated(scene: Scene, last: Step, vtep: Step["destination"], node: string): Failure {
  const { place } = last;
  if (place.counters.includes("no IPsec state")) return missingIpsec(scene, { ...last, destination: vtep });
  if (routeOf(place, vtep) !== undefined)
    return {
      cause: "not-seen",
      verdict: `${capitalized(packetText(last))} has entered the tunnel ${last.out} on ${place.name}, and no packet for ${node} came out.`,
      advice: `Look at \`ip rule\` and \`ip xfrm policy\` there. \`ip -s link show ${last.out}\` counts the errors.`,
      detail: "in the tunnel",
    };
  return {
    cause: "no-route",
    verdict: `${place.name} has no route to ${vtep}, where the tunnel to ${node} ends.`,
    advice: `\`ip route get ${vtep}\` on ${place.name} shows this. Add a route, or remove the one that refuses the packets.`,
  };
}

function betweenHosts(scene: Scene, last: Step, receiver: SeenPlace): Failure {
  const { place, layer, source, destination, length } = last;
  const isEsp = (one: SeenPlace) =>
    one.sightings.filter(
      (sample) => sample.layer === "esp" && sample.source === source && sample.destination === destination,
    );
  const isEncrypted =
    layer === "tunnel" && place.links.some((link) => link.vni === last.vni && link.isEncrypted);
  for (const host of isEncrypted ? [place, receiver] : [])
    for (const sample of isEsp(host)) {
      const rule = dropAfter(sample);
      if (rule !== undefined) return byFirewall(scene, host, sample, rule);
    }
  const lacking = [place, receiver].find(
    ({ counters }) => isEncrypted && counters.includes("no IPsec state"),
  );
  if (lacking !== undefined)
    return missingIpsec(scene, { ...last, place: lacking, hook: lacking === place ? "output" : "input" });
  if (isEncrypted && isEsp(receiver).length > 0)
    return {
      cause: "not-seen",
      verdict: `ESP from ${place.name} arrives at ${receiver.name}, but ${packetText(last)} was not among it.`,
      advice: "Try again.",
    };

  const entrance = receiver.links.find(({ addresses }) => addresses.includes(destination));
  const [host, filtered] = linkOf(place, last.out)?.hasFilters
    ? [place, linkOf(place, last.out)]
    : [receiver, entrance];
  if (filtered?.hasFilters)
    return {
      cause: "not-seen",
      verdict: `${capitalized(packetText(last))} has passed all rules of ${place.name}, and no rule of ${receiver.name} has seen it. ${filtered.name} on ${host.name} has filters of tc, which weft cannot follow.`,
      advice: `See \`tc filter show dev ${filtered.name} ${host === place ? "egress" : "ingress"}\` there. If they pass it, look between the two nodes.`,
    };

  const between = `between ${place.name} and ${receiver.name}`;
  if (scene.isLarge)
    return {
      cause: "mtu",
      verdict: `The network ${between} loses packets of ${length} bytes. Small packets pass.`,
      advice: `Give the nodes' links the MTU of the narrowest part of that network. \`weft doctor\` on ${place.name} measures it.`,
    };
  const way = ownerOf(place, destination)?.wireguard;
  if (way !== undefined) return inWireguard(last, receiver, way);
  const port = `${layer === "tunnel" ? "UDP" : scene.protocol.toUpperCase()} port ${last.destinationPort}`;
  const traffic = isEncrypted ? "ESP" : last.destinationPort === undefined ? "ICMP" : port;
  return {
    cause: "underlay",
    verdict: `${traffic} from ${place.name} does not reach ${receiver.name}: ${packetText(last)} has passed all rules of the one, and no rule of the other has seen it.`,
    advice: `Open it in what lies ${between}, such as a provider's firewall, a security group, or an XDP program on ${receiver.name}.`,
    detail: between,
  };
}

function inWireguard(
  last: Step,
  { name }: SeenPlace,
  { relay, isUp }: NonNullable<Owner["wireguard"]>,
): Failure {
  const ends = `${last.place.name} and ${name}`;
  const lost = {
    cause: "underlay",
    verdict: `WireGuard does not carry ${packetText(last)} from ${last.place.name} to ${name}${relay === undefined ? "" : ` by the relay ${relay}`}. The nodes' own probes ${isUp ? "pass" : "find no way either"}.`,
    detail: `between ${ends}`,
  } as const;
  if (!isUp)
    return {
      ...lost,
      advice: `${ends} have to reach each other, or the same relay, on WireGuard's UDP port. \`weft doctor\` on ${last.place.name} names the addresses that it tries.`,
    };
  const firewall =
    relay === undefined ? "" : ` If it stays so, look at the rules for forwarded packets on ${relay}.`;
  return { ...lost, advice: `Try again: the way may have changed a moment ago.${firewall}` };
}

/** Reports that the packet went to a node that returned no trace report. */
function unseenNode({ nodes, outcome }: Scene, last: Step, name: string): Failure {
  const { failure: reason = "it was not asked", needsManager } =
    nodes.find((node) => node.name === name) ?? {};
  return {
    cause: "not-seen",
    verdict: `${last.place.name} has sent ${packetText(last)} to ${name}, and what became of it there was not seen: ${reason}.${outcome.errno === "ECONNREFUSED" ? " A refusal came back, so probably nobody listens on that port." : ""}`,
    quotedError: reason,
    advice: needsManager
      ? "Run the same trace on a manager: it follows the probe over all nodes."
      : `\`weft status\` says how ${name} is.`,
    detail: `what ${name} does with it`,
  };
}

function outside(scene: Scene, last: Step): Failure {
  const { place, source, out } = last;
  const { errno } = scene.outcome;
  const sender = holderOf(scene, place, source);
  const isUntranslated =
    place.container === "" && sender !== undefined && sender !== place && last.way === "there";
  if (last.way === "back")
    return {
      cause: "no-route",
      verdict: `${place.name} sends the answer for ${last.destination} out by ${out}, and not back the way that the probe came.`,
      advice: `See \`ip route get ${last.destination}\` there.`,
    };
  if (
    isUntranslated &&
    place.node.drift?.some((one) => /masq[46]|snat[46]|^nft-table .*inet weft( |$)/.test(one.identity))
  )
    return {
      cause: "no-masquerade",
      verdict: `${place.name} has lost its masquerading, so the probe has left with the address of ${sender.name}, ${source}.`,
      ...repairOn(place),
    };
  const target = destinationText(last);
  if (errno === "ECONNREFUSED")
    return {
      cause: "refused",
      verdict: `${target} refuses the probe, or a firewall on the way does.`,
      advice: "See whether a server listens there.",
      detail: `beyond ${out}`,
    };
  const heard =
    errno === undefined ? "no answer came" : `a router has said that it cannot be delivered (${errno})`;
  const hints = [
    ...(isUntranslated ? [`It was not masqueraded, so the routers need a route to ${source}.`] : []),
    ...(scene.isLarge ? ["Small packets pass, so the way may have a smaller MTU."] : []),
    ...(scene.protocol === "udp" && errno === undefined
      ? ["Many UDP servers do not answer what they do not understand."]
      : []),
  ];
  return {
    cause: "not-seen",
    verdict: `The probe has left ${place.name} by ${out}, and ${heard}. What happens beyond was not seen.`,
    advice: [...hints, `Look at ${target} and at the firewalls before it.`].join(" "),
    detail: `beyond ${out}`,
  };
}
