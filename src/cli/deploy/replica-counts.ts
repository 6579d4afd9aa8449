// A deploy keeps a manual replica count if the file sets none. A count is manual if it differs from the one that
// the last deploy asked for, so removing `replicas: 3` from a file still returns to the default.
import type { ServiceSpecInput } from "../../api/index.ts";
import { stackLabel } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";

/** Holds the count that the file asked for, unless it is the default. */
const countLabel = `${stackLabel}.replicas`;

/** Sets the count that each service will have. `text` has the plan's lines for those that change or are manual. */
export async function withReplicaCounts(
  context: CliContext,
  stack: string,
  specs: readonly ServiceSpecInput[],
  verb: "will" | "would",
): Promise<{ readonly services: ServiceSpecInput[]; readonly text: string }> {
  const deployed = await context.client.services({ filters: { label: [`${stackLabel}=${stack}`] } });
  const result: ServiceSpecInput[] = [];
  let text = "";
  for (const spec of specs) {
    const { Name, Mode = "replicated", Replicas = 1, Labels } = spec;
    const previous = deployed.find(({ Spec }) => Spec.Name === Name && Spec.Mode === Mode)?.Spec;
    const current = previous?.Replicas ?? Replicas;
    const isManual = current !== Number(previous?.Labels[countLabel] ?? 1);
    if (spec.Replicas === undefined && isManual && current > 1) {
      text += `service ${Name} keeps ${current} replicas (scaled manually)\n`;
      result.push({ ...spec, Replicas: current });
      continue;
    }
    if (current !== Replicas) text += `service ${Name} ${verb} be scaled from ${current} to ${Replicas}\n`;
    result.push(Replicas === 1 ? spec : { ...spec, Labels: { ...Labels, [countLabel]: String(Replicas) } });
  }
  return { services: result, text };
}
