import assert from "node:assert/strict";
import { test } from "node:test";
import { volumeNotices } from "../../../src/services/manager/volume-checks.ts";
import type { Claim } from "../../../src/services/model/storage.ts";
import { worldOf } from "./service-world.ts";
import { nfs, nodeAt, specWith, volume } from "./stateful-world.ts";

const on = (number: number) => ({ Constraints: [`node.hostname==host${number}`] });
const db = (fields = {}, mount: object = volume()) => specWith("db", [mount], fields);
const olderCopy = /starts with an empty volume data unless it is constrained to host2/;

/** Each case is [services, state of the volume on host2, expected notices for `db`]. */
const cases: Readonly<
  Record<string, readonly [ReturnType<typeof specWith>[], Claim["content"] | undefined, readonly RegExp[]]>
> = {
  "a new volume": [[db()], undefined, []],
  "a service that is already pinned": [[db(on(1))], undefined, []],
  "a global service": [[db({ Mode: "global" })], undefined, []],
  "a read-only mount": [[db({}, volume("data", { ReadOnly: true }))], undefined, []],
  "a disposable volume": [
    [db({}, volume("data", { Volume: { Labels: { "weft.disposable": "true" } } }))],
    undefined,
    [],
  ],
  "a network volume": [[db({}, nfs)], undefined, []],
  "existing data": [[db()], "data", []],
  "data on an excluded node": [[db(on(1))], "data", [olderCopy]],
  "a released copy": [[db()], "released", [olderCopy]],
  "several writing replicas": [[db({ Replicas: 2 })], undefined, [/replicas on the same node write/]],
  "a volume shared on one node": [[db(on(1)), specWith("backup", [volume()], on(1))], undefined, []],
  "a volume shared by services on different nodes": [
    [db(on(1)), specWith("backup", [volume()], on(2))],
    undefined,
    [/each node has a separate copy/],
  ],
};

for (const [what, [services, content, expected]] of Object.entries(cases))
  test(`reports the expected volume notices for ${what}`, async () => {
    const world = await worldOf(2);
    const claims = content === undefined ? [] : [{ node: nodeAt(world, 2).id, content }];
    await world.services.deploy(
      { name: "app", networks: [], services, prune: false },
      { claims: new Map([["data", claims]]), responses: [], abandonsData: true },
    );
    const notices = volumeNotices(world.store, world.services.find("db"));
    assert.equal(notices.length, expected.length, notices.join("\n"));
    for (const [at, pattern] of expected.entries()) assert.match(notices[at] ?? "", pattern);
  });
