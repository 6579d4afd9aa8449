import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { routes } from "../../../src/api/http/routes/index.ts";
import { openApi } from "../../../src/api/index.ts";
import { fakeService } from "../fake-service.ts";
import { rawRequest, withServer } from "../http-fixture.ts";

interface Parameter {
  readonly name: string;
  readonly in: string;
}

interface Operation {
  readonly operationId: string;
  readonly parameters?: readonly Parameter[];
  readonly responses: Readonly<Record<string, unknown>>;
}

type PathItem = Readonly<Record<string, Operation>> & { readonly parameters?: readonly Parameter[] };

const document = openApi();
const paths = document.paths as Readonly<Record<string, PathItem>>; // shape built by openApiDocument

describe("the OpenAPI description", () => {
  it("lists every route exactly once", () => {
    const described = Object.entries(paths).flatMap(([path, { parameters: _, ...operations }]) =>
      Object.entries(operations).map(
        ([method, { operationId }]) => `${method.toUpperCase()} ${path} ${operationId}`,
      ),
    );
    assert.deepEqual(
      described.sort(),
      routes.map(({ method, path, operation }) => `${method} ${path} ${operation}`).sort(),
    );
    const operations = routes.map(({ operation }) => operation);
    assert.equal(new Set(operations).size, operations.length);
  });

  it("has no broken references and no unused components", () => {
    const references = new Set(referencesIn(document));
    for (const reference of references) assert.notEqual(resolve(reference), undefined, reference);
    const { schemas } = document.components as { schemas: Readonly<Record<string, unknown>> };
    for (const name of Object.keys(schemas)) assert.ok(references.has(`#/components/schemas/${name}`), name);
  });

  it("documents every path and query parameter", () => {
    for (const { method, path, query } of routes) {
      const item = paths[path];
      const operation = item?.[method.toLowerCase()];
      const inPath = (item?.parameters ?? []).map(({ name }) => `{${name}}`);
      assert.deepEqual(inPath, path.match(/\{\w+\}/g) ?? []);
      const inQuery = (operation?.parameters ?? []).map(({ name }) => name);
      assert.deepEqual(inQuery, Object.keys(query?.shape ?? {}));
    }
  });

  it("generates separate request and response schemas for the same type", () => {
    const { schemas } = document.components as {
      schemas: Readonly<Record<string, { required?: string[]; additionalProperties?: boolean }>>;
    };
    assert.equal(schemas.ContainerCreate?.additionalProperties, false);
    assert.equal(schemas.ContainerCreate?.required, undefined);
    assert.equal(schemas.ContainerCreateOutput?.additionalProperties, undefined);
    assert.ok(schemas.ContainerCreateOutput?.required?.includes("StopTimeout"));
  });

  it("describes boolean parameters", () => {
    assert.deepEqual(paths["/v1/containers/{container}"]?.delete?.parameters, [
      {
        name: "force",
        in: "query",
        description: "Kill the container first if it is running.",
        schema: { type: "boolean" },
      },
    ]);
  });

  it("is served at /v1/openapi.json", async () => {
    await withServer(fakeService().service, async ({ socketPath }) => {
      const { status, text } = await rawRequest(socketPath, "GET", "/v1/openapi.json");
      assert.equal(status, 200);
      assert.deepEqual(JSON.parse(text), JSON.parse(JSON.stringify(document)));
    });
  });
});

function referencesIn(value: unknown): readonly string[] {
  if (typeof value !== "object" || value === null) return [];
  return Object.entries(value).flatMap(([key, inner]) =>
    key === "$ref" && typeof inner === "string" ? [inner] : referencesIn(inner),
  );
}

function resolve(reference: string): unknown {
  let at: unknown = document;
  for (const part of reference.replace("#/", "").split("/"))
    at = typeof at === "object" && at !== null ? Reflect.get(at, part) : undefined;
  return at;
}
