import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { readOnlyViews } from "../../../../src/api/http/read-only/allowlist.ts";
import { routes } from "../../../../src/api/http/routes/index.ts";

/** Operations that change something, send traffic or return settings. Every other route needs a view. */
const refusedOperations = `
  drift repair plan backup metrics trace traceInbound capture diskUsage prune pingNodes clusterBundle
  createNetwork pruneNetworks network removeNetwork connect disconnect exposeNetwork unexposeNetwork
  applyPolicies policy removePolicies createContainer container removeContainer startContainer stopContainer
  killContainer restartContainer waitContainer attachContainer containerProcesses image pullImage importImage
  loadImages tagImage removeImage pruneImages checkAuth uploadImage lookUpImage imageSource createVolume volume
  removeVolume pruneVolumes releaseVolume exportVolume importVolume removeNodeVolume moveVolume
  cancelVolumeMove initCluster joinCluster leaveCluster updateCluster joinToken clusterKeys rotateClusterKeys
  rotateClusterCa backupCluster restoreCluster updateNode removeNode createSecret secret removeSecret
  createConfig config removeConfig createService serviceProgress drainProgress rebalance updateService
  rollbackService restartService triggerService runService removeService deployStack rollbackStack
  deployProgress cancelDeploy removeStack containerStream taskStream addEngine removeEngine createAttachment
  removeAttachment openapi doctor clusterDoctor addWebhook testWebhook removeWebhook`
  .trim()
  .split(/\s+/);

const allowed = routes.filter(({ operation }) => operation in readOnlyViews);

test("every route is classified as either allowed or refused for read-only users", () => {
  assert.deepEqual(
    routes.map(({ operation }) => operation).sort(),
    [...Object.keys(readOnlyViews), ...refusedOperations].sort(),
  );
});

test("only plain GET requests are allowed", () => {
  for (const { operation, method, sensitive, response } of allowed)
    assert.ok(method === "GET" && sensitive === undefined && response.kind !== "upgrade", operation);
});

/** Returns a value with every field of a JSON schema, using the `variant`th choice of each union. */
function sampleOf(schema, definitions, variant: number): unknown {
  const sample = (inner) => sampleOf(inner, definitions, variant);
  const choices = schema.anyOf ?? schema.oneOf;
  if (schema.$ref) return sample(definitions[schema.$ref.split("/").at(-1)]);
  if (choices) return sample(choices[variant % choices.length]);
  if ("const" in schema || schema.enum) return `choice ${schema.const ?? schema.enum[0]}`;
  if (schema.type === "array") return [sample(schema.items)];
  if (schema.type !== "object") return schema.type === "string" ? "text" : 1;
  const fields = schema.properties ?? { key: schema.additionalProperties };
  return Object.fromEntries(Object.entries(fields).map(([name, field]) => [name, sample(field)]));
}

/** Lists the path and value of each string. */
function stringsIn(value: unknown, path = ""): [string, string][] {
  if (typeof value === "string") return [[path, value]];
  return Object.entries(Object(value)).flatMap(([name, field]) => stringsIn(field, `${path}.${name}`));
}

/** Lists the strings of the allowed responses, and whether a read-only user sees them. */
const fields = allowed.flatMap(({ operation, response }) => {
  if (!("schema" in response || "item" in response)) return [];
  const schema = z.toJSONSchema("schema" in response ? response.schema : response.item);
  return [0, 1, 2, 3].flatMap((variant) => {
    const sample = sampleOf(schema, schema.$defs, variant);
    const seen = new Map(stringsIn(readOnlyViews[operation](sample), operation));
    return stringsIn(sample, operation).map(([path, value]) => ({
      path,
      value,
      isShown: seen.get(path) === value,
    }));
  });
});

test("views keep enums, so that responses still match their schemas", () => {
  const enums = fields.filter(({ value }) => value.startsWith("choice ") && value !== "choice true");
  assert.ok(enums.length > 0);
  assert.deepEqual(
    enums.filter(({ isShown }) => !isShown).map(({ path }) => path),
    [],
  );
});

test("views hide commands, variables, labels, options and data", () => {
  const settings =
    /\.(Env|Entrypoint|Cmd|Labels|Options|DriverOpts|Sysctls|Data)\b|(Command|Health)\.Args|\.Command$/;
  const found = fields.filter(({ path }) => settings.test(path));
  assert.ok(found.length > 0);
  assert.deepEqual(
    found.filter(({ isShown }) => isShown).map(({ path }) => path),
    [],
  );
});
