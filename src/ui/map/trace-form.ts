import type { TraceRequest } from "../../api/index.ts";
import type { Fabric, Item } from "../fabric.ts";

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
