import assert from "node:assert/strict";
import { test } from "node:test";
import type { ServiceSpec } from "../../../src/api/index.ts";
import { WeftError } from "../../../src/core/index.ts";
import { sampleWebService } from "../../api/fake-service.ts";
import { weft } from "../cli-fixture.ts";

const keeps = (count: number) => `service s_web keeps ${count} replicas (scaled manually)`;
const changes = (from: number, to: number) => `service s_web will be scaled from ${from} to ${to}`;

/** A string is deployed as the service's keys, and a number is a manual count. */
const cases: readonly (readonly [steps: readonly (string | number)[], count: number, output: string])[] = [
  [["scale: 3"], 3, ""],
  [["", ""], 1, ""],
  [["scale: 3", "deploy: { replicas: 3 }"], 3, ""],
  [["", 3, ""], 3, keeps(3)],
  [["", 3, "", ""], 3, keeps(3)],
  [["", 0, ""], 1, changes(0, 1)],
  [["scale: 0", ""], 1, changes(0, 1)],
  [["scale: 3", ""], 1, changes(3, 1)],
  [["scale: 3", 5, ""], 5, keeps(5)],
  [["scale: 3", "", 3, ""], 3, keeps(3)],
  [["", 3, "scale: 3", ""], 1, changes(3, 1)],
  [["", 3, "deploy: { replicas: 1 }"], 1, changes(3, 1)],
  [["scale: 2", 5, "scale: 2"], 2, changes(5, 2)],
  [["", 3, "deploy: { mode: global }"], 1, ""],
];

for (const [steps, count, output] of cases)
  test(`${JSON.stringify(steps)} ends with ${count} replicas, in a dry run too`, async () => {
    let deployed: ServiceSpec | undefined;
    let requested: ServiceSpec | undefined;
    const deploy = async (keys: string, flag: string) => {
      const { stdout } = await weft(["stack", "deploy", flag, "-c", "-", "s"], {
        input: `services: { web: { image: example.org/web, ${keys} } }`,
        service: {
          services: async () => (deployed ? [{ ...sampleWebService, Spec: deployed }] : []),
          deployStack: async (_, { Services }) => {
            [requested] = Services;
            return [];
          },
        },
      });
      return [requested?.Replicas, stdout.replace("Deploy 7 succeeded", "").trim()];
    };
    for (const step of steps.slice(0, -1)) {
      if (typeof step === "string") await deploy(step, "-d");
      deployed = typeof step === "string" ? requested : deployed && { ...deployed, Replicas: step };
    }
    const last = String(steps.at(-1));
    assert.deepEqual(await deploy(last, "--dry-run"), [count, output.replace("will", "would")]);
    assert.deepEqual(await deploy(last, "-d"), [count, output]);
  });

test("announces no scaling if the deploy is rejected", async () => {
  const { status, stdout } = await weft(["stack", "deploy", "-c", "-", "s"], {
    input: "services: { web: { image: example.org/web, scale: 7 } }",
    service: {
      services: async () => [{ ...sampleWebService, Spec: { ...sampleWebService.Spec, Name: "s_web" } }],
      deployStack: () => Promise.reject(new WeftError("INVALID_REQUEST", "no")),
    },
  });
  assert.deepEqual([status, stdout], [1, ""]);
});
