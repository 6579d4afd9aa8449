import assert from "node:assert/strict";
import { test } from "node:test";
import { unaddedEngineFindings } from "../../src/engines/index.ts";

test("doctor mentions only engines that are running and have not been added", () => {
  const advice = (...args: Parameters<typeof unaddedEngineFindings>) =>
    unaddedEngineFindings(...args)
      .map(({ Advice }) => Advice)
      .join();
  assert.match(
    advice([], ["docker0", "podman1"], () => true),
    /engine add docker,.*engine add podman$/,
  );
  assert.equal(
    advice([{ Name: "docker" }], ["docker0"], () => true),
    "",
  );
  assert.equal(
    advice([], ["docker0"], () => false),
    "",
  );
  assert.equal(
    advice([], ["eth0"], () => true),
    "",
  );
});
