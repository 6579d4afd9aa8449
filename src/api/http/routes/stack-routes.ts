import { StackChange, StackRollback, StackSpec } from "../../schema/index.ts";
import { type AnyRoute, route } from "../route.ts";

/** There is no list route: clients find a stack's services and networks by label. */
export const stackRoutes: readonly AnyRoute[] = [
  route({
    method: "POST",
    path: "/v1/stacks/{stack}",
    operation: "deployStack",
    summary:
      "Atomically creates or updates a stack's networks, secrets, configs, and services, and labels them with weft.stack.",
    body: StackSpec,
    bodyBytes: 16 * 1024 * 1024, // includes secret and config data
    response: { kind: "list", item: StackChange },
    sensitive: ({ body }, changes) =>
      body.DryRun
        ? undefined
        : { secrets: changedSecrets(changes), registryAuth: body.Registries?.WithRegistryAuth },
    run: ({ services }, { reference, body, signal }) => services.deployStack(reference, body, signal),
  }),
  route({
    method: "POST",
    path: "/v1/stacks/{stack}/rollback",
    operation: "rollbackStack",
    summary: "Returns a stack's services and policies to its previous deploy, without running jobs.",
    body: StackRollback,
    response: { kind: "list", item: StackChange },
    sensitive: ({ body }) => (body.DryRun ? undefined : {}), // services get their previous secrets
    run: ({ services }, { reference, body, signal }) => services.rollbackStack(reference, body, signal),
  }),
  route({
    method: "DELETE",
    path: "/v1/stacks/{stack}",
    operation: "removeStack",
    summary:
      "Removes a stack's services, waits for their tasks to stop, then removes its remaining resources.",
    response: { kind: "list", item: StackChange },
    sensitive: (_input, changes) => ({ secrets: changedSecrets(changes) }),
    run: ({ services }, { reference, signal }) => services.removeStack(reference, signal),
  }),
];

function changedSecrets(changes: readonly StackChange[] = []): readonly string[] {
  return changes
    .filter(({ Kind, Action }) => Kind === "secret" && Action !== "unchanged")
    .map(({ Name }) => Name);
}
