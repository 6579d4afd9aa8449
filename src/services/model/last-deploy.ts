import { z } from "zod";
import { ServiceSpec } from "../../api/index.ts";
import { ClusterTable } from "../../cluster/index.ts";
import { arrayOf, mapOf, recordOf, type StoreReader, withoutLimits } from "../../core/store/index.ts";
import { Policy } from "../../network/policy-rules/index.ts";
import { serviceTable } from "./records.ts";

/** What it takes to undo a stack's last deploy; see manager/stack-rollback.ts. */
const LastDeploy = recordOf({
  /** Whether the deploy created the stack, so that there is nothing to return to. */
  isFirst: z.boolean(),
  /** Whether the client has yet to send the last step. */
  isPartial: z.boolean(),
  /** The services that it changed: the spec before (unset if it added the service), and the replica count after. */
  services: arrayOf(
    recordOf({ name: z.string(), before: ServiceSpec.optional(), replicas: z.number().optional() }),
  ),
  /** The stack's policies before the deploy. */
  policies: arrayOf(withoutLimits(Policy)),
  /** The service versions whose rollouts decide whether the deploy succeeded, by service name. */
  versions: mapOf(z.number()),
});
export type LastDeploy = z.infer<typeof LastDeploy>;

/** Keyed by stack name. */
export const lastDeployTable = new ClusterTable({
  name: "last-deploys",
  schema: LastDeploy,
  audience: "managers",
});

/** Lists the specs that services have or can roll back to. Their images, secrets and configs must be kept. */
export function retainedSpecs(reader: StoreReader): readonly ServiceSpec[] {
  return [
    ...serviceTable.list(reader).flatMap(({ spec, previous }) => [spec, previous?.spec ?? spec]),
    ...lastDeployTable.list(reader).flatMap(({ services }) => services.flatMap(({ before }) => before ?? [])),
  ];
}
