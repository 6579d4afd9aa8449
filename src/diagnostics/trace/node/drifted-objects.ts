import { maxMessageLength } from "../../../cluster/index.ts";
import { compact } from "../../../core/index.ts";
import type { KernelObject } from "../../../linux/kernel/index.ts";
import type { Controller, HostDrift } from "../../../network/cnm/index.ts";
import { type DriftedObject, limits } from "../protocol/evidence.ts";

/** Lists the drift on this host that can stop a packet, with whose traffic it affects. */
export async function driftedObjects(controller: Controller): Promise<DriftedObject[]> {
  const drifts = await controller.drift();
  const networkNames = new Map<string, string>(controller.networks().map(({ id, name }) => [id, name]));
  // Containers, by the path of their namespace and by the IDs of their endpoints.
  const containers = new Map<string, string>();
  for (const sandbox of controller.sandboxes())
    for (const key of [sandbox.key, ...sandbox.endpoints().map(({ id }) => id)])
      containers.set(key, sandbox.containerId);

  // A link that goes down or leaves its bridge takes other objects with it, so list it first.
  const isLink = (one: HostDrift) => one.drift === "missing" && ["up", "port"].includes(one.wanted.kind);
  const sorted = drifts.toSorted((a, b) => Number(isLink(b)) - Number(isLink(a)));
  const objects = sorted.flatMap((one): DriftedObject[] => {
    if (one.drift === "left-over" || one.drift === "port-taken" || one.wanted.kind === "file") return [];
    const { wanted, description, endpoints = [], networks = [] } = one;
    const area = areaOf(wanted);
    if (area === undefined || description === undefined) return [];
    const [endpoint = ""] = networks.length === 0 && endpoints.length === 1 ? endpoints : [];
    const [network = ""] = networks.length === 1 ? networks : [];
    const subjects = {
      container: containers.get(wanted.netns) ?? containers.get(endpoint),
      network: networkNames.get(network),
      mac: wanted.kind === "fdb" || wanted.kind === "neighbor" ? wanted.mac : undefined,
    };
    return [{ description: description.slice(0, maxMessageLength), area, ...compact(subjects) }];
  });
  return objects.slice(0, limits.drifts);
}

function areaOf(object: KernelObject): DriftedObject["area"] | undefined {
  switch (object.kind) {
    case "fast-path":
      return undefined;
    case "sysctl":
      return object.isTuning ? undefined : "routing";
    case "route":
      return "routing";
    case "nft-table":
    case "nft-element":
    case "nft-slots":
    case "accept-rule":
    case "bridge-netfilter":
      return "rules";
    default:
      return "links";
  }
}
