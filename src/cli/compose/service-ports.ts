// A Compose service's `ports` key (compose-spec, 05-services.md).

import type { ServicePort } from "../../api/index.ts";
import { canonicalJson, parsePortRange } from "../../core/index.ts";
import { hostAddressOf, publishedPorts } from "../options/service-options.ts";
import type { Budget } from "./budget.ts";
import { formatLocation } from "./compose-node.ts";
import type { ComposeValue } from "./compose-value.ts";

/** A range costs what its ports would cost if they were listed. */
const stepsPerPort = 4;

/** Reads a list of ports. As in Compose, an entry may be repeated. */
export function portsOf(ports: ComposeValue, budget: Budget): ServicePort[] {
  const all = ports.items().flatMap((port) => {
    const expanded = port.form === "mapping" ? longPortOf(port) : (port.parse(shortPortOf) ?? []);
    budget.charge(formatLocation(port.place), expanded.length * stepsPerPort);
    return expanded;
  });
  return [...new Map(all.map((port) => [canonicalJson(port), port])).values()];
}

/** Whether a port differs from what a container on the host's network would have anyway. */
export function isRemapped({ HostAddress, Published, Target }: ServicePort): boolean {
  return ![undefined, "0.0.0.0", "::"].includes(HostAddress) || ![0, Target].includes(Published);
}

function shortPortOf(text: string): readonly ServicePort[] {
  const [, host = "", range, target] = /^(.*:)?(\d+-\d+):(\d+(?:\/\w+)?)$/.exec(text) ?? [];
  if (range === undefined) return publishedPorts(text);
  return portsIn(range).flatMap((port) => publishedPorts(`${host}${port}:${target}`));
}

function longPortOf(port: ComposeValue): readonly ServicePort[] {
  const published = port.get("published");
  const numbers = published?.parse((text) => (text === "" || text === "0" ? [0] : portsIn(text))) ?? [0];
  const Target = (port.get("target") ?? port.reject("target port is required"))?.count();
  const Protocol = port.get("protocol")?.oneOf("tcp", "udp", "sctp") ?? "tcp";
  const Mode = port.get("mode")?.oneOf("ingress", "host") ?? "ingress";
  const where = port.get("host_ip")?.parse(hostAddressOf);
  if (Target === undefined) return [];
  return numbers.map((Published) => ({ ...where, Published, Target, Protocol, Mode }));
}

/** For one target, Compose publishes any free port of a range. Like Swarm, weft publishes them all. */
function portsIn(range: string): readonly number[] {
  const { first, last } = parsePortRange(range, "hostPort");
  return Array.from({ length: last - first + 1 }, (_, at) => first + at);
}
