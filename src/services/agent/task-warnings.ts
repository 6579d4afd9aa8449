import { maxMessageLength, type NodeRecords } from "../../cluster/index.ts";
import { needsUserNamespace, supportedLimits } from "../../containers/runtime/index.ts";
import { hasMeshPorts } from "../../network/load-balancer/index.ts";
import type { FilledTask } from "../model/placeholders.ts";
import { serviceNameOf, virtualTable } from "../model/records.ts";
import type { ExecutorContainer } from "./executor.ts";

/** Lists the warnings for a running task. They don't mention the task, so that replicas' warnings merge. */
export function taskWarnings(task: FilledTask, container: ExecutorContainer, records: NodeRecords): string[] {
  const [service, node] = [serviceNameOf(task), records.own?.hostname];
  const warnings: string[] = [];

  for (const controller of supportedLimits(task.container.Command).missing)
    warnings.push(
      `service ${service} on ${node}: the ${controller} limit is ignored because the host has no ${controller} cgroup controller. Run weft doctor for details`,
    );

  const { CapAdd: add, CapDrop: drop, Privileged: privileged } = task.container.Command;
  if (container.isInEngine && needsUserNamespace({ capabilities: { add, drop }, privileged }))
    warnings.push(
      `NET_ADMIN lets service ${service} access every network on ${node}, unless Docker or Podman uses user namespaces there. See SECURITY.md`,
    );

  if (losesClientAddresses(container, records))
    warnings.push(
      `service ${service} on ${node} cannot see the addresses of clients that connect through other nodes, because the routing mesh falls back to source NAT. Preserving them requires the nftables egress hook (see weft doctor) and a task without NET_ADMIN, or a port with mode=host`,
    );
  return warnings.map((text) => text.slice(0, maxMessageLength));
}

function losesClientAddresses(container: ExecutorContainer, records: NodeRecords): boolean {
  return container.endpoints().some((endpoint) => {
    const backend = endpoint.record().join?.backend;
    if (!backend?.needsSourceNat) return false;
    return [...records.all(virtualTable).values()].some(
      (one) => one.id === backend.service && hasMeshPorts(one),
    );
  });
}
