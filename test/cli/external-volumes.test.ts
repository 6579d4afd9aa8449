import assert from "node:assert/strict";
import { test } from "node:test";
import { sampleWebService } from "../api/fake-service.ts";
import { weft } from "./cli-fixture.ts";

const volume = { Name: "data", Labels: {}, Engine: "weft", Status: "present", UsedBy: [], BoundTo: [] };
const user = structuredClone(sampleWebService);
user.Spec.Container.Command.Mounts = [{ Type: "volume", Source: "data", Target: "/data" }];

for (const [name, declared, lists, services, error] of [
  [
    "an external volume that no node has",
    "{ external: true }",
    [{ Node: "a", Items: [] }],
    [],
    /data was not found/,
  ],
  [
    "one that only a silent node could have",
    "{ external: true }",
    [{ Node: "a", Items: [], Failure: "down" }],
    [],
    /node a: down/,
  ],
  ["an external volume that exists", "{ external: true }", [{ Node: "a", Items: [volume] }], []],
  ["an external volume that a service mounts already", "{ external: true }", [], [user]],
  ["the stack's own volume", "{ name: data }", [], []],
])
  test(`a deploy ${error ? "refuses" : "accepts"} ${name}`, async () => {
    let deploys = 0;
    const { status, stderr } = await weft(["stack", "deploy", "-d", "-c", "-", "app"], {
      input: `services: { db: { image: db, volumes: ["data:/data"] } }\nvolumes: { data: ${declared} }`,
      service: {
        services: () => services,
        clusterVolumes: async () => lists,
        async deployStack() {
          deploys++;
          return [];
        },
      },
    });
    assert.deepEqual([status, deploys], error ? [1, 0] : [0, 1], stderr);
    assert.match(stderr, error ?? /^$/);
  });
