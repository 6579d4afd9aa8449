import type { ContainerRegistry } from "../../containers/index.ts";
import { lengthOf, overlaps, parseAddress, stackLabel, taskLabel } from "../../core/index.ts";
import {
  EngineApi,
  enginePublishers,
  type HostEngines,
  nativeNetworks,
  type Publisher,
} from "../../engines/index.ts";
import type { Controller } from "../../network/cnm/index.ts";
import { hostPortsConflict } from "../../network/ports/index.ts";
import { type Clash, type ClashRequest, composeProjectIn } from "../model/clashes.ts";

interface ClashDeps {
  readonly controller: Controller;
  readonly registry: Pick<ContainerRegistry, "get">;
  readonly engines: Pick<HostEngines, "dockerSocket" | "podmanSocket" | "isAdded">;
}

/** Reports what conflicts with the requested networks and ports on this node. Throws KernelError. */
export async function findClashes(
  { controller, registry, engines }: ClashDeps,
  { stack, networks, ports }: ClashRequest,
): Promise<readonly Clash[]> {
  const clashes: Clash[] = [];
  const locals = controller
    .networks()
    .map((one) => one.info())
    .filter(({ scope }) => scope === "local");
  for (const [at, { name, subnets }] of networks.entries())
    for (const local of locals) {
      if (local.name.toLowerCase() === name.toLowerCase())
        clashes.push({ kind: "name", at, holder: "weft", project: composeProjectIn(local.labels) });
      else if (
        local.pools.some(({ pool }) => lengthOf(pool) > 0 && subnets.some((one) => overlaps(one, pool)))
      )
        clashes.push({ kind: "subnet", at, holder: `network ${local.name}` });
    }

  const publishers = controller.sandboxes().flatMap((sandbox): Publisher | [] => {
    const record = registry.get(sandbox.id);
    if (record === undefined || record.awaitsLabels) return []; // it may be the stack's own task
    return { name: record.name, labels: record.config.Labels, ports: sandbox.info().bindings };
  });
  // An engine is usually not installed. If it fails, the ports of its containers still show up as processes.
  const none = () => [];
  for (const api of [new EngineApi(engines.dockerSocket), new EngineApi(engines.podmanSocket, "Podman")]) {
    publishers.push(...(await enginePublishers(api).catch(none)));
    for (const { Name, Labels } of engines.isAdded(api.name) ? await nativeNetworks(api).catch(none) : []) {
      const at = networks.findIndex(({ name }) => name === Name);
      if (at >= 0) clashes.push({ kind: "name", at, holder: api.name, project: composeProjectIn(Labels) });
    }
  }

  for (const [at, { on, protocol, hostPort }] of ports.entries()) {
    const addresses =
      on === undefined ? ["0.0.0.0", "::"].map(parseAddress) : controller.selectedAddresses(on);
    const wanted = addresses.map((hostAddress) => ({ protocol, hostAddress, hostPort }));
    const holders = publishers.filter((one) =>
      one.ports.some((held) => wanted.some((port) => hostPortsConflict(port, held))),
    );
    const process = holders.length === 0 ? controller.processOnPort(wanted) : undefined;
    if (process !== undefined) clashes.push({ kind: "port", at, holder: process });
    for (const { name, labels } of holders) {
      if (!(taskLabel in labels))
        clashes.push({ kind: "port", at, holder: `container ${name}`, project: composeProjectIn(labels) });
      else if (labels[stackLabel] !== stack) clashes.push({ kind: "task", at, holder: `task ${name}` });
    }
  }
  return clashes;
}
