import assert from "node:assert/strict";
import { test } from "node:test";
import { type Definition, hostPath, on, owned, StorageWorld, specOf } from "../storage/storage-world.ts";
import { nfs, nodeAt, placementOf } from "./stateful-world.ts";

const mounting = (...Mounts: object[]) => ({ Image: "web", Mounts });
const readOnly = mounting({ ...owned(), ReadOnly: true });
const project = { ...hostPath("/app/x"), Project: { Volume: "app_project", Dir: "/app" } };
const anywhere = "on any eligible node, then pinned by";
const [toVolume, toDirectory] = ["label a volume weft.disposable=true", "set x-weft-failover: auto"].map(
  (edit) => `. If the files are disposable, ${edit}`,
);

/** Returns the placement of `db`, which must be the same in a dry run. */
async function deploy(world: StorageWorld, db: Definition, ...others: Definition[]) {
  const services = [specOf("db", db), ...others.map((other) => specOf("other", other))];
  const stack = { name: "app", origin: nodeAt(world, 3), networks: [], services, prune: false };
  const { changes } = await world.services.plan(stack, world.survey);
  const [deployed] = await world.services.deploy(stack, world.survey);
  assert.equal(changes[0]?.Placement, deployed?.Placement);
  await world.run(10_000);
  return deployed?.Placement;
}

/** Each case is [what host2 has data in, expected placement of `db`, services]. */
const cases: Readonly<Record<string, readonly [string, string | undefined, Definition, ...Definition[]]>> = {
  "existing data": ["data", `on host2, pinned by volume data (existing)${toVolume}`, {}],
  "a new volume": ["", `${anywhere} volume data (new and empty)${toVolume}`, {}],
  "a constraint": ["", `on host3, pinned by volume data (new and empty)${toVolume}`, on(3)],
  "an existing and a new volume": [
    "data",
    `on host2, pinned by volume data (existing) and volume logs (new and empty)${toVolume}`,
    mounting(owned(), owned("logs", "/logs")),
  ],
  "two new directories": [
    "",
    `${anywhere} directories /a, /b (new and empty)${toDirectory}`,
    mounting(hostPath("/a"), { ...hostPath("/b"), Target: "/b" }),
  ],
  "an existing directory": [
    "/srv/data",
    `on host2, pinned by directory /srv/data (existing)${toDirectory}`,
    mounting(hostPath()),
  ],
  "a project directory": [
    "",
    "on host3, pinned by project directory /app. If the files are disposable, use named volumes or :ro in place of relative mounts",
    mounting(project),
  ],
  "an image's VOLUME": [
    "",
    `${anywhere} anonymous volume /data (once it holds a file). If the files are disposable, mount a tmpfs in place of an anonymous volume`,
    { Mounts: [] },
  ],
  "several replicas": [
    "",
    `on host1, pinned by volume data (new and empty)${toVolume}`,
    { Image: "web", Replicas: 2 },
  ],
  "a reader of existing data": ["data", `on host2, pinned by volume data (existing)${toVolume}`, readOnly],
  "a reader next to a writer": [
    "",
    `on host1, pinned by volume data (new and empty)${toVolume}`,
    readOnly,
    {},
  ],
  "a reader alone": ["", undefined, readOnly],
  "a network volume": ["", undefined, mounting(nfs)],
  "a directory on a network file system": ["/nfs/data", undefined, mounting(hostPath("/nfs/data"))],
  "a directory under automatic failover": [
    "/srv/data",
    undefined,
    { ...mounting(hostPath()), Failover: "auto" },
  ],
  "a job's VOLUME": ["", undefined, { Mounts: [], Mode: "replicated-job" }],
  "a global service": ["", undefined, { Mode: "global" }],
};

for (const [what, [source, expected, ...services]] of Object.entries(cases))
  test(`describes the placement of a service with ${what}`, async () => {
    const world = (await StorageWorld.create(3)).has(source, {}, 2);
    assert.equal(await deploy(world, ...services), expected);
    const [, node] = /^on host(\d)/.exec(expected ?? "") ?? [];
    if (node !== undefined) assert.match(placementOf(world), new RegExp(`^db.1@${node}`));
  });

test("doesn't name a host file as a pin", async () => {
  const world = (await StorageWorld.create(3)).has("/srv/data", { Backing: "disposable" });
  assert.equal(await deploy(world, mounting(hostPath())), undefined);
});

test("repeats the placement only when it changes", async () => {
  const world = (await StorageWorld.create(3)).has("data", {}, 2);
  await deploy(world, {});
  assert.equal(await deploy(world, {}), undefined);
  assert.equal(await deploy(world, { ForceUpdate: 1 }), undefined);
  assert.match((await deploy(world, mounting(owned(), owned("logs", "/logs")))) ?? "", /^on host2, .* logs/);
});
