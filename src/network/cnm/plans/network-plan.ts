import type { Changes, Wanted } from "../../../linux/reconciler/index.ts";
import { type HostPart, hostParts, isEncrypted, isLan } from "../../drivers/index.ts";
import { planFastPath } from "../../fast-path/index.ts";
import type { CnmContext } from "../context/context.ts";
import type { NetworkRecord } from "../records/records.ts";
import { driverNetwork } from "./driver-views.ts";
import { engineFiles } from "./engine-files.ts";
import { driverOwner } from "./owners.ts";
import { driverOf } from "./view.ts";

/** Computes each driver's desired host-wide objects, optionally limited to `parts`. */
export function driverPlans(context: CnmContext, parts: readonly HostPart[] = hostParts): Changes {
  return new Map(
    [...context.drivers.values()].flatMap((driver) =>
      parts.map(
        (part) =>
          [
            driverOwner(driver.name, part),
            withFastPath(context, driver.cluster?.planHost(part) ?? []),
          ] as const,
      ),
    ),
  );
}

/** Computes a network's desired kernel objects from its record. Throws driver errors. */
export function networkPlan(context: CnmContext, network: NetworkRecord): readonly Wanted[] {
  const driver = driverOf(context, network.driver);
  const mesh =
    network.meshAddresses && driver.cluster?.planMesh(driverNetwork(network), network.meshAddresses);
  const planned = withFastPath(
    context,
    [...driver.planNetwork(driverNetwork(network)), ...(mesh ?? [])],
    network,
  );
  // Don't write CNI or netavark configs for predefined networks, because container engines already have
  // networks with these names.
  if (network.predefined === true) return planned;
  return [...planned, ...engineFiles(context.engineDirs, network).map((object) => ({ object }))];
}

/** Adds the fast path to a plan. Encryption and the flood limit of `lan` networks need the normal path. */
export function withFastPath(
  context: CnmContext,
  plan: readonly Wanted[],
  network?: NetworkRecord,
): readonly Wanted[] {
  const programs = context.fastPathPrograms;
  if (programs === undefined) return plan;
  const isEligible =
    network === undefined ||
    network.driver === "bridge" ||
    (network.driver === "overlay" && !isEncrypted(network) && !isLan(network));
  return isEligible ? [...plan, ...planFastPath(programs, plan)] : plan;
}
