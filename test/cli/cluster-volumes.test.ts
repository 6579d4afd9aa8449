import assert from "node:assert/strict";
import { test } from "node:test";
import { sampleNode, sampleWebService } from "../api/fake-service.ts";
import { weft } from "./cli-fixture.ts";

test("volume ls --all-nodes shows each volume's node and the tasks using it", async () => {
  assert.match(
    (await weft(["volume", "ls", "--all-nodes"])).stdout,
    /^node2 +data +docker +present +db.1 +db.1$/m,
  );
});

test("volume release warns when tasks will start with an empty volume", async () => {
  assert.match(
    (await weft(["volume", "release", "data"])).stdout,
    /^Released volume data from node2.* empty volume/,
  );
});

for (const [command, isListed] of [
  ["update --availability drain", true],
  ["rm", true],
  ["update --availability active", false],
] as const)
  test(`node ${command} ${isListed ? "lists the" : "lists no"} services pinned to the node by a volume`, async () => {
    const services = async () => [
      { ...sampleWebService, BoundNodes: { [sampleNode.Id]: ["data"] } },
      sampleWebService,
    ];
    const { stderr } = await weft(["node", ...command.split(" "), "east"], { service: { services } });
    assert.match(
      stderr,
      isListed ? /^weft: warning: service web cannot move off \S+ because volume data .*\n$/ : /^$/,
    );
  });

for (const [command, operation, expected] of [
  ["service scale --allow-multiple-writers -d web=2", "updateService", '"AllowMultipleWriters":true'],
  ["service update --allow-multiple-writers=false -d web", "updateService", '"AllowMultipleWriters":false'],
  ["service scale --abandon-data -d web=1", "updateService", '"AbandonData":true'],
  ["service update --abandon-data --replicas 1 -d web", "updateService", '"AbandonData":true'],
  ["service rollback --abandon-data -d web", "rollbackService", '"abandonData":true'],
  ["service restart --abandon-data -d web", "restartService", '"abandonData":true'],
  [
    "run -d --allow-multiple-writers --rootfs / true",
    "createContainer",
    '"weft.allow-multiple-writers":"true"',
  ],
  ["volume rm --release data", "removeNodeVolume", '"Release":true'],
  ["volume release --force data", "releaseVolume", '"force":true'],
] as const)
  test(`weft ${command} sends the override`, async () => {
    const { calls, stderr } = await weft(command.split(" "));
    const sent = JSON.stringify(calls);
    assert.ok(sent.includes(operation) && sent.includes(expected), `${stderr} ${sent}`);
  });

test("node rm doesn't suggest a volume command for a service that a host directory pins", async () => {
  const services = async () => [{ ...sampleWebService, BoundNodes: { [sampleNode.Id]: ["/srv/pg"] } }];
  const { stderr } = await weft(["node", "rm", "east"], { service: { services } });
  assert.match(stderr, /because directory .srv.pg is stored there.*weft service ps web/);
});
