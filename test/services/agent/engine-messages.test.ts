import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import type { z } from "zod";
import type { CommandConfig, ServiceSpecInput } from "../../../src/api/index.ts";
import { containerConfig, ImageHealth, outputLines } from "../../../src/services/agent/engine-messages.ts";
import { taskRecord } from "./agent-scene.ts";

function configOf(spec: Partial<ServiceSpecInput>) {
  const task = taskRecord({}, { Image: { Name: "box" }, ...spec });
  return JSON.parse(JSON.stringify(containerConfig(task, task.image ?? assert.fail())));
}

test("a task that chooses nothing keeps the image's command and stop signal, and the engine's log", () => {
  const { Cmd, StopSignal, Entrypoint, Healthcheck, HostConfig } = configOf({
    Sandbox: { NetworkMode: "host" },
  });
  assert.deepEqual(
    [Cmd, StopSignal, Entrypoint, HostConfig.LogConfig],
    [undefined, undefined, undefined, undefined],
  );
  assert.deepEqual([Healthcheck, HostConfig.NetworkMode], [{ Test: ["NONE"] }, "host"]);
});

test("a task's ports, mounts, volumes and limits reach the engine", () => {
  const Mounts = [
    { Type: "bind", Source: "/a", Target: "/1", CreateSource: true, ReadOnly: true },
    { Type: "bind", Source: "/b", Target: "/2" },
    { Type: "tmpfs", Target: "/3", Options: ["size=1m"], ReadOnly: true },
  ] satisfies z.input<typeof CommandConfig>["Mounts"];
  const config = configOf({
    Image: {
      Name: "box",
      Volumes: [
        { Source: "data", Target: "/4" },
        { Source: "", Target: "/5" },
      ],
    },
    Ports: [8080, 8081].map((Published) => ({ Published, Target: 80, Mode: "host" })),
    Sandbox: {
      Command: { Args: ["serve"], Mounts, Memory: 7 },
      Networks: [{ Network: "front" }, { Network: "back" }],
      StopSignal: "SIGINT",
      LogConfig: { MaxFile: 2 },
    },
  });
  assert.deepEqual(
    [config.Cmd, config.StopSignal, config.ExposedPorts, config.Volumes],
    [["serve"], "SIGINT", { "80/tcp": {} }, { "/5": {} }],
  );
  assert.deepEqual(config.HostConfig, {
    ...config.HostConfig,
    Memory: 7,
    NetworkMode: "front",
    PortBindings: { "80/tcp": [{ HostPort: "8080" }, { HostPort: "8081" }] },
    Binds: ["/a:/1:ro", "data:/4:rw"],
    Mounts: [{ Type: "bind", Source: "/b", Target: "/2", ReadOnly: false }],
    Tmpfs: { "/3": "size=1m,ro" },
    LogConfig: { Type: "json-file", Config: { "max-size": "10485760", "max-file": "2" } },
  });
});

test("an image's health check is read in seconds, with Docker's defaults", () => {
  const defaults = { Interval: 30, Timeout: 30, Retries: 3, StartPeriod: 0 };
  for (const [Healthcheck, expected] of [
    [null, undefined],
    [{ Test: ["NONE"] }, { ...defaults, Args: [] }],
    [
      { Test: ["CMD", "check", "-q"], Interval: 0, Retries: 0 },
      { ...defaults, Args: ["check", "-q"] },
    ],
    [
      { Test: ["CMD-SHELL", "a || b"], Interval: 2e9, Timeout: 1, StartPeriod: 1e18, Retries: 5 },
      { Args: ["/bin/sh", "-c", "a || b"], Interval: 2, Timeout: 0.01, StartPeriod: 86_400, Retries: 5 },
    ],
  ])
    assert.deepEqual(ImageHealth.parse({ Healthcheck }), expected);
});

test("output is read alike however it is cut into chunks", async () => {
  const frame = (stream: number, text: string) =>
    Buffer.concat([Buffer.of(stream, 0, 0, 0, 0, 0, 0, Buffer.byteLength(text)), Buffer.from(text)]);
  for (const [bytes, isTerminal, second] of [
    [Buffer.concat([frame(1, "T1 größe 1\n"), frame(2, "T2 \n")]), false, "stderr"],
    [Buffer.from("T1 größe 1\r\nT2 \r\n"), true, "stdout"],
  ] as const)
    for (let at = 0; at < bytes.length; at++) {
      const chunks = Readable.from([bytes.subarray(0, at), bytes.subarray(at)]);
      assert.deepEqual(await Readable.from(outputLines(chunks, isTerminal)).toArray(), [
        { Time: "T1", Stream: "stdout", Text: "größe 1" },
        { Time: "T2", Stream: second, Text: "" },
      ]);
    }
});
