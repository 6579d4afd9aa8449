// What a node has that would keep a stack's new networks and published ports from working there.

import { z } from "zod";
import { nodeMethod, StatusMessage } from "../../cluster/index.ts";
import { composeProjectLabel } from "../../core/index.ts";
import { PrefixText } from "../../core/store/index.ts";
import { MeshPort } from "../../network/load-balancer/index.ts";

/** The pattern is Compose's rule for project names. It also keeps a node from adding to a suggested command. */
export const ComposeProject = z.object({
  name: z.string().regex(/^[a-z0-9][\w-]{0,127}$/),
  engine: z.enum(["docker", "podman"]),
});
type ComposeProject = z.infer<typeof ComposeProject>;

export function composeProjectIn(labels: Readonly<Record<string, string>>): ComposeProject | undefined {
  const engine = "io.podman.compose.project" in labels ? "podman" : "docker";
  return ComposeProject.safeParse({ name: labels[composeProjectLabel], engine }).data;
}

/** Advises how to take a Compose project out of the way, as the start of a sentence. */
export function composeDown({ name, engine }: ComposeProject, hostname: string): string {
  return `Run ${engine} compose -p ${name} down on ${hostname}, which keeps its volumes`;
}

const ClashRequest = z.object({
  stack: z.string(),
  networks: z.array(z.object({ name: z.string(), subnets: z.array(PrefixText) })),
  ports: z.array(MeshPort),
});
export type ClashRequest = z.infer<typeof ClashRequest>;

const Clash = z.object({
  /** `task` is a port that a task of another stack has. */
  kind: z.enum(["name", "subnet", "port", "task"]),
  /** An index into the request's networks or ports. */
  at: z.int(),
  /** Such as `container shop-web-1`. */
  holder: StatusMessage,
  project: ComposeProject.optional(),
});
export type Clash = z.infer<typeof Clash>;

export const clashRpc = nodeMethod({ name: "survey-clashes", body: ClashRequest, item: Clash });
