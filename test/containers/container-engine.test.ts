import assert from "node:assert/strict";
import { test } from "node:test";
import { containerLabel } from "../../src/api/index.ts";
import { engineOf } from "../../src/containers/container-engine.ts";

test("detects whether a container was attached by Docker, Podman or CNI", () => {
  const attached = { [containerLabel]: "1f" };
  for (const [Labels, Netns, hasHandover, engine] of [
    [attached, "/run/docker/netns/1f", true, "docker"],
    [attached, "/run/netns/netns-1f", false, "podman"],
    [attached, "/run/netns/cni-1f", false, "cni"],
    [attached, "", false, undefined],
    [{}, "/run/netns/mine", false, undefined],
  ] as const)
    assert.equal(engineOf({ Labels, Netns }, hasHandover), engine);
});
