import assert from "node:assert/strict";
import { ServiceSpec } from "../../../src/api/index.ts";
import type { ServiceWorld } from "./service-world.ts";

export const volume = (Source = "data", more = {}) => ({
  Type: "volume",
  Source,
  Target: `/${Source}`,
  ...more,
});
export const nfs = volume("data", { Volume: { Options: { type: "nfs", device: "nas:/export" } } });
export const directory = { Type: "bind", Source: "/mnt/shared", Target: "/data" };

export function specWith(
  Name: string,
  Mounts: readonly object[],
  fields = {},
  Args: readonly string[] = [],
): ServiceSpec {
  return ServiceSpec.parse({ Name, Container: { Command: { Image: "db:1", Args, Mounts } }, ...fields });
}

export const nodeAt = ({ nodes }: ServiceWorld, number: number) => nodes[number - 1] ?? assert.fail();

/** Formats the running tasks as `service.slot@nodeNumber`, such as `web.1@2`. */
export function placementOf({ running, nodes }: ServiceWorld): string {
  return running
    .map(({ name, node }) => `${name.replace(/\.\w+$/, "")}@${nodes.findIndex(({ id }) => id === node) + 1}`)
    .sort()
    .join(" ");
}

export const problemsOf = ({ services }: ServiceWorld) =>
  services
    .status()
    .flatMap(({ problems }) => problems.map(({ message }) => message))
    .join("\n");
