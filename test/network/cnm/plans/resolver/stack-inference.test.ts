import assert from "node:assert/strict";
import { test } from "node:test";
import { stackLabel } from "../../../../../src/core/index.ts";
import { stacksOf } from "../../../../../src/network/cnm/plans/resolver/resolver.ts";

test("infers a container's Docker stack from its name and its networks' labels", () => {
  for (const [name, stacks, expected] of [
    ["shop_eu_api.1.x", ["shop"], ["shop", "shop_eu"]],
    ["shop_eu_api.1.x", ["shop_eu"], ["shop_eu", "shop"]],
    ["shop_eu_api.1.x", [], ["shop_eu", "shop"]],
    ["shop_api.1.x", ["blog"], ["shop", "blog"]],
    ["client", ["blog"], ["blog"]],
  ] as const) {
    const networks = [{ labels: {} }, ...stacks.map((stack) => ({ labels: { [stackLabel]: stack } }))];
    assert.deepEqual(stacksOf(name, networks), expected, `${name} ${stacks}`);
  }
});
