import type { FlowEnd, FlowReport } from "../../api/index.ts";
import { contains, parseAddress, parsePrefix } from "../../core/index.ts";
import { nodeName } from "./items.ts";
import type { Records } from "./records.ts";

/**
 * A node calls each address `outside` that none of its own records has. On a map, that would look like a stranger. So this function names
 * the addresses of other nodes, and those in an overlay's own subnet, whose containers have ended. A bridge's subnet may be a LAN.
 */
export function withKnownEnds(report: FlowReport, { nodes, networks }: Records): FlowReport {
  const known = (end: FlowEnd, { Network }: FlowEnd): FlowEnd => {
    const { Kind, Address } = end;
    if (Kind !== "external" || Address === "") return end;
    const node = nodes.find((one) => one.Address === Address || one.DataAddress === Address);
    if (node !== undefined) return { Kind: "node", Name: nodeName(node), Address };
    const overlay = networks.find(({ Name, Driver }) => Name === Network && Driver === "overlay");
    const isInside = overlay?.IPAM.Config.some(
      ({ Subnet }) => Subnet !== undefined && contains(parsePrefix(Subnet), parseAddress(Address)),
    );
    return isInside ? { Kind: "container", Name: Address, Address, Network } : end;
  };
  return report.Type === "flow"
    ? { ...report, From: known(report.From, report.To), To: known(report.To, report.From) }
    : report;
}
