import assert from "node:assert/strict";
import { test } from "node:test";
import { groupWarnings } from "../../../src/cli/text/group-warnings.ts";

test("prints one warning per topic and names a few of the other resources", () => {
  const about = (topic: string, resources: string) =>
    Array.from(resources, (resource) => ({ topic, resource, text: `${resource} is ${topic}` }));
  assert.deepEqual(groupWarnings([...about("pinned", "abcdefgh"), ...about("privileged", "aa")]), [
    "a is pinned (also applies to b, c, d, e, f and 2 more)",
    "a is privileged",
  ]);
});
