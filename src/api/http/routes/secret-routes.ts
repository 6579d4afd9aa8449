import { z } from "zod";
import { Created, Secret, SecretCreate } from "../../schema/index.ts";
import { type AnyRoute, FiltersParam, route } from "../route.ts";

/** Builds the routes for secrets or configs, which share the same API. */
export function secretRoutes(kind: "secret" | "config"): readonly AnyRoute[] {
  const plural = `${kind}s` as const;
  const capitalized = kind === "secret" ? "Secret" : "Config";
  return [
    route({
      method: "POST",
      path: `/v1/${plural}`,
      operation: `create${capitalized}`,
      summary: `Creates a ${kind}.`,
      body: SecretCreate,
      bodyBytes: 2 * 1024 * 1024,
      response: { kind: "json", status: 201, schema: Created },
      ...(kind === "secret" && {
        sensitive: ({ body }: { readonly body: SecretCreate }) => ({ target: body.Name }),
      }),
      run: (service, { body }) => service[plural].create(body),
    }),
    route({
      method: "GET",
      path: `/v1/${plural}`,
      operation: plural,
      summary: `Lists the latest version of each ${kind}.`,
      query: z.strictObject({ filters: FiltersParam }),
      response: { kind: "list", item: Secret },
      run: (service, { query }) => service[plural].list(query.filters),
    }),
    route({
      method: "GET",
      path: `/v1/${plural}/{${kind}}`,
      operation: kind,
      summary: `Describes a ${kind}.`,
      response: { kind: "json", status: 200, schema: Secret },
      run: (service, { reference }) => service[plural].inspect(reference),
    }),
    route({
      method: "DELETE",
      path: `/v1/${plural}/{${kind}}`,
      operation: `remove${capitalized}`,
      summary: `Removes all versions of a ${kind}. Fails if a service is using it.`,
      response: { kind: "nothing" },
      ...(kind === "secret" && { sensitive: true }),
      run: (service, { reference }) => service[plural].remove(reference),
    }),
  ];
}
