import type { ServiceSpecInput } from "../../api/index.ts";
import type { CliContext } from "../framework/context.ts";
import { ExitError } from "../messages/failures.ts";
import { failuresOf, itemsOf } from "./all-nodes.ts";

/** Throws ExitError if no node has one of a stack's external volumes, since a task would start with an empty one. */
export async function checkExternalVolumes(
  { client }: CliContext,
  services: readonly ServiceSpecInput[],
): Promise<void> {
  const external = mountsOf(services).flatMap(({ Type, Source = "", Volume }) =>
    Type === "volume" && Volume === undefined && Source !== "" && !Source.includes("{{") ? Source : [],
  );
  if (external.length === 0) return;
  const deployed = (await client.services()).map(({ Spec }) => Spec);
  const added = new Set(external).difference(new Set(mountsOf(deployed).map(({ Source }) => Source)));
  if (added.size === 0) return;
  const lists = await client.clusterVolumes();
  const [missing] = added.difference(new Set(itemsOf(lists).map(({ Name }) => Name)));
  if (missing === undefined) return;
  const unasked = failuresOf(lists).map((failure) => ` (${failure})`);
  throw new ExitError(
    1,
    `external volume ${missing} was not found on any node${unasked.join("")}. Check its name with weft volume ls --all-nodes. If Docker has it, run weft engine add docker on that node. To start with an empty volume, run weft volume create ${missing}`,
  );
}

function mountsOf(services: readonly ServiceSpecInput[]) {
  return services.flatMap(({ Container }) => Container?.Command?.Mounts ?? []);
}
