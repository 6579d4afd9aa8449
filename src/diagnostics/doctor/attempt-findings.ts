import { defineFindings, type Finding, since } from "../../api/index.ts";
import type { ClusterNode } from "../../cluster/index.ts";
import type { Clock } from "../../core/index.ts";
import type { Controller } from "../../network/cnm/index.ts";
import { attemptFlow, attemptText, type ContainerAttempts, dialedText } from "../../policy/index.ts";

const finding = defineFindings({
  "container/connections-failing": (a: {
    source: string;
    destination: string;
    outcome: string;
    message: string;
    more: number;
    /** The service that the container belongs to. */
    service: string | undefined;
    /** The services that it fails to reach. */
    services: readonly string[];
  }) => [
    a.outcome === "denied" ? "warning" : "problem", // the policy may be working as intended
    `keeps failing to ${a.message}${a.more > 0 ? `, and to reach ${a.more} more` : ""}${a.services.length > 0 ? `. It can't reach service ${a.services.join(", ")}` : ""}`,
    `run \`weft trace ${a.source}\` to see why`,
  ],
});

interface AttemptDeps {
  readonly controller: Controller;
  readonly node: Pick<ClusterNode, "member" | "nodeRpc">;
  readonly clock: Pick<Clock, "now">;
}

/** Reports each container's most telling persistent failure. */
export function attemptFindings(
  { controller, node: { member, nodeRpc }, clock }: AttemptDeps,
  failing: readonly ContainerAttempts[],
): readonly Finding[] {
  if (failing.length === 0) return [];
  const evaluator = controller.policies.evaluator();
  const hostnameOf = (id = nodeRpc.own) => nodeRpc.hostnameOf(id);
  return failing.flatMap((client) => {
    const { container, failed } = client;
    const worst = failed.find(({ outcome }) => outcome !== "denied") ?? failed[0];
    if (worst === undefined) return [];
    const flows = failed
      .filter(({ outcome }) => outcome !== "denied" || worst.outcome === "denied")
      .map((attempt) => attemptFlow({ controller, hostnameOf }, evaluator, client, attempt));
    const service = flows[0]?.From.Service;
    const servers = flows.flatMap(({ To }) => To.Service ?? []).filter((name) => name !== service);
    const args = {
      source: member === undefined ? container : `${container}@${hostnameOf()}`,
      destination: dialedText(worst),
      outcome: worst.outcome,
      message: attemptText(worst),
      more: failed.length - 1,
      service,
      services: [...new Set(servers)],
    };
    return since(clock.now() - worst.sinceFirstMs, finding("container/connections-failing", container, args));
  });
}
