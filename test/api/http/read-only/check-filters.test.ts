import assert from "node:assert/strict";
import { test } from "node:test";
import { withBothSockets } from "./read-only-fixture.ts";

for (const [key, value] of [
  ["label", "traefik.auth=guess"],
  ["label", "traefik.auth="],
  ["label!", "traefik.auth=guess"],
  ["node.label", "token=guess"],
  ["name", "(a|a)(a|a)"],
  ["name", ".*.*x"],
  ["id", "a?\na?"],
])
  test(`refuses the filter ${JSON.stringify(`${key}=${value}`)} without running the query`, () =>
    withBothSockets({}, async ({ client, calls }) => {
      const filters = { [key]: ["web", value] };
      await assert.rejects(client.containers({ filters }), {
        code: "READ_ONLY",
        message: /^cannot filter by/,
      });
      assert.deepEqual(calls, []);
    }));

test("allows filters on names, label keys and the stack", () =>
  withBothSockets({}, async ({ client }) => {
    const filters = { name: ["^web.*$", "db|cache"], label: ["traefik.auth", "weft.stack=shop"] };
    assert.equal((await client.containers({ filters })).length, 1);
  }));
