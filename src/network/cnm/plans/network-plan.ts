import type { Wanted } from "../../../linux/reconciler/index.ts";
import { type HostPart, isEncrypted, isLan } from "../../drivers/index.ts";
import { planFastPath } from "../../fast-path/index.ts";
import type { NetworkRecord } from "../records/records.ts";
import { driverNetwork } from "./driver-views.ts";
import { engineFiles } from "./engine-files.ts";
import { driverOwner, type OwnedPlan } from "./owners.ts";
import { driverOf, type PlanView } from "./view.ts";

/** Plans one part of each driver's host-wide configuration. */
export function driverPlans(view: PlanView, part: HostPart): readonly OwnedPlan[] {
  return [...view.drivers.values()].map(({ name, cluster }) => [
    driverOwner(name, part),
    withFastPath(view, cluster?.planHost(part) ?? []),
  ]);
}

/** Computes a network's desired kernel objects from its record. Throws driver errors. */
export function networkPlan(view: PlanView, network: NetworkRecord): readonly Wanted[] {
  const driver = driverOf(view, network.driver);
  const mesh =
    network.meshAddresses && driver.cluster?.planMesh(driverNetwork(network), network.meshAddresses);
  const planned = withFastPath(
    view,
    [...driver.planNetwork(driverNetwork(network)), ...(mesh ?? [])],
    network,
  );
  // Don't write CNI or netavark configs for predefined networks, because container engines already have
  // networks with these names.
  if (network.predefined === true) return planned;
  return [...planned, ...engineFiles(view.engineDirs, network).map((object) => ({ object }))];
}

/** Adds the fast path to a plan. Encryption and the flood limit of `lan` networks need the normal path. */
export function withFastPath(
  view: PlanView,
  plan: readonly Wanted[],
  network?: NetworkRecord,
): readonly Wanted[] {
  const programs = view.fastPathPrograms;
  if (programs === undefined) return plan;
  const isEligible =
    network === undefined ||
    network.driver === "bridge" ||
    (network.driver === "overlay" && !isEncrypted(network) && !isLan(network));
  return isEligible ? [...plan, ...planFastPath(programs, plan)] : plan;
}
