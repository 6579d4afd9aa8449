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
