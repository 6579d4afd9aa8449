import type { TraceRequest } from "../../api/index.ts";
import { type Fabric, type Item, itemId } from "../fabric.ts";

/** A trace as the user writes it. */
export interface TraceForm {
  readonly from: string;
  readonly to: string;
  /** Such as `80` or `53/udp`. Empty for a ping. */
  readonly port: string;
}

/** Returns the request for a form, or a text that says what is wrong with the form. */
export function traceRequestOf({
  from,
  to,
  port,
}: TraceForm): Pick<TraceRequest, "From" | "To" | "Port" | "Protocol"> | string {
  const [From, To] = [from.trim(), to.trim()];
  if (From === "" || To === "") return "A trace needs a start and a target.";
  if (port.trim() === "") return { From, To, Protocol: "tcp" };
  const [, digits = "0", protocol] = /^(\d{1,5})(?:\/(tcp|udp))?$/.exec(port.trim().toLowerCase()) ?? [];
  const Port = Number(digits);
  if (Port < 1 || Port > 65_535)
    return "The port should look like 5432 or 53/udp. Without a port, the probe is a ping.";
  return { From, To, Port, Protocol: protocol === "udp" ? "udp" : "tcp" };
}

/** Returns the name or the address by which a probe from `client` reaches just this `server`, or why there is none. */
export function targetOf(
  { items }: Fabric,
  client: Item | undefined,
  server: Item,
): { readonly to: string } | { readonly reason: string } {
  const target = (to: string | undefined) =>
    to ? { to } : { reason: `The map knows no fitting address of ${server.name}. Type one as the target.` };
  // Without a cluster, the map knows a host's address only as the gateway of a local network.
  const addressOf = (node = "") =>
    items.find(({ id }) => id === itemId("node", node))?.traceTo ??
    items.find((item) => item.node === node && client?.networks.includes(item.id))?.traceTo;
  if (server.kind === "node") return target(addressOf(server.node));
  if (client === undefined || (server.kind !== "container" && server.kind !== "service"))
    return target(server.traceTo);
  const containerOf = (item: Item) =>
    items.find(({ service, isWaiting }) => service === item.id && !isWaiting) ?? item;
  const [start, end] = [containerOf(client), containerOf(server)];
  const isOnHost = ({ kind, networks, node }: Item) =>
    kind === "node" || networks.includes(itemId("network", "host", node));
  if (isOnHost(end))
    return target(isOnHost(start) && start.node === end.node ? "127.0.0.1" : addressOf(end.node));

  // A name tests the lookup too. But hosts know no names, and another container may have this one.
  const isShared = (network: string) => start.networks.includes(network);
  const hasNamesake = items.some(
    (other) => other !== server && other.traceTo === server.traceTo && other.networks.some(isShared),
  );
  if (!isOnHost(start) && !hasNamesake) return target(server.traceTo);
  const isForeign = (network: string) => start.node !== end.node && network.endsWith(`@${end.node}`);
  if (end.networks.length > 0 && end.networks.every(isForeign))
    return {
      reason: `${server.name} is only on local networks of ${end.node}. From other nodes, trace to a published port of ${end.node}.`,
    };
  const [first = ""] = end.networks; // the first address belongs to it
  return target(!isForeign(first) && (isOnHost(start) || isShared(first)) ? end.addresses[0] : undefined);
}

/** Returns a port that `client` has used at `server`, or else one that others use there. Empty if no flow tells of one. */
export function likelyPort({ items, traffic }: Fabric, client: Item | undefined, server: Item): string {
  const services = new Map(items.map(({ id, service }) => [id, service]));
  const isLike = (id: string, item: Item | undefined) =>
    (services.get(id) ?? id) === (item?.service ?? item?.id);
  const flows = traffic.filter(({ to, port }) => isLike(to, server) && /\/(tcp|udp)$/.test(port));
  const flow =
    flows.find(({ from }) => isLike(from, client)) ??
    flows.find(({ verdict }) => verdict === "allowed") ??
    flows[0];
  return flow?.port.replace("/tcp", "") ?? "";
}
