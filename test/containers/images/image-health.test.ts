import assert from "node:assert/strict";
import { test } from "node:test";
import { ImageConfiguration } from "../../../src/containers/images/image-record.ts";
import { ImageHealth } from "../../../src/containers/images/index.ts";
import { resolveCheck } from "../../../src/containers/index.ts";

test("converts an image's health check to seconds and applies Docker's defaults", () => {
  const defaults = { Interval: 30, Timeout: 30, Retries: 3, StartPeriod: 0, StartInterval: 0 };
  for (const [Healthcheck, expected] of [
    [null, undefined],
    [{ Test: 7 }, undefined],
    [
      { Test: ["CMD", "a"], Interval: -1, Timeout: "x", Retries: 1e99 },
      { ...defaults, Args: ["a"] },
    ],
    [
      { Test: ["CMD", "a"], Interval: 1, StartInterval: 1 },
      { ...defaults, Args: ["a"], Interval: 1, StartInterval: 1 },
    ],
    [{ Test: ["NONE"] }, undefined],
    [
      { Test: ["CMD", "check", "-q"], Interval: 0, Retries: 0 },
      { ...defaults, Args: ["check", "-q"] },
    ],
    [
      { Test: ["CMD-SHELL", "a || b"], Interval: 2e9, Timeout: 1, StartPeriod: 1e18, Retries: 5 },
      {
        ...defaults,
        Args: ["/bin/sh", "-c", "a || b"],
        Interval: 2,
        Timeout: 1,
        StartPeriod: 86_400,
        Retries: 5,
      },
    ],
  ])
    assert.deepEqual(resolveCheck({}, ImageHealth.parse(Healthcheck)), expected);
});

test("ignores an empty entrypoint and exposed port 0", () => {
  const given = { Entrypoint: [""], ExposedPorts: { "0/tcp": {}, "80/tcp": {} } };
  const { config } = ImageConfiguration.parse({ rootfs: {}, config: given });
  assert.deepEqual([config.Entrypoint, config.ExposedPorts], [[], ["80/tcp"]]);
});
