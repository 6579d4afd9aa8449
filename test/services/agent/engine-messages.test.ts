import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import type { z } from "zod";
import type { CommandConfig, ServiceSpecInput } from "../../../src/api/index.ts";
import { containerConfig, logPieces } from "../../../src/services/agent/engine-messages.ts";
import { wholeLines } from "../../../src/services/agent/whole-lines.ts";
import { taskRecord } from "./agent-fixture.ts";

function configOf(spec: Partial<ServiceSpecInput>) {
  return JSON.parse(JSON.stringify(containerConfig(taskRecord({}, spec))));
}

test("omits unspecified container settings so that Docker's defaults apply", () => {
  const { Cmd, StopSignal, Entrypoint, Healthcheck, HostConfig } = configOf({
    Container: { Command: { Image: "box" }, NetworkMode: "host" },
  });
  assert.deepEqual(
    [Cmd, StopSignal, Entrypoint, HostConfig.LogConfig],
    [undefined, undefined, undefined, undefined],
  );
  assert.deepEqual([Healthcheck, HostConfig.NetworkMode], [{ Test: ["NONE"] }, "host"]);
});

test("has the kernel kill an engine's task before the daemon", () => {
  assert.ok(configOf({ Container: { Command: { Image: "box" } } }).HostConfig.OomScoreAdj > 0);
});

test("passes a published port's host address to the engine", () => {
  const { HostConfig } = configOf({
    Ports: [{ HostAddress: "::1", Published: 81, Target: 80, Mode: "host" }],
  });
  assert.deepEqual(HostConfig.PortBindings, { "80/tcp": [{ HostIp: "::1", HostPort: "81" }] });
});

test("passes ports, mounts, volumes and resource limits to the engine", () => {
  const Mounts = [
    { Type: "bind", Source: "/a", Target: "/1", CreateSource: true, ReadOnly: true },
    { Type: "bind", Source: "/b", Target: "/2" },
    { Type: "tmpfs", Target: "/3", Options: ["size=1m"], ReadOnly: true },
    { Type: "volume", Source: "data", Target: "/4" },
    { Type: "volume", Source: "", Target: "/5" },
  ] satisfies z.input<typeof CommandConfig>["Mounts"];
  const config = configOf({
    Ports: [8080, 8081].map((Published) => ({ Published, Target: 80, Mode: "host" })),
    Container: {
      Command: { Image: "box", Args: ["serve"], Mounts, Memory: 7 },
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

test("parses log output regardless of chunk boundaries", async () => {
  const frame = (stream: number, text: string) =>
    Buffer.concat([Buffer.of(stream, 0, 0, 0, 0, 0, 0, Buffer.byteLength(text)), Buffer.from(text)]);
  for (const [bytes, isTerminal, second] of [
    [Buffer.concat([frame(1, "T1 größe 1\n"), frame(2, "T2 \n")]), false, "stderr"],
    [Buffer.from("T1 größe 1\r\nT2 \r\n"), true, "stdout"],
  ] as const)
    for (let at = 0; at < bytes.length; at++) {
      const chunks = Readable.from([bytes.subarray(0, at), bytes.subarray(at)]);
      assert.deepEqual((await Array.fromAsync(wholeLines(logPieces(chunks, isTerminal)))).flat(), [
        { Time: "T1", Stream: "stdout", Text: "größe 1" },
        { Time: "T2", Stream: second, Text: "" },
      ]);
    }
});

test("passes the entrypoint, devices, mount options and log driver to the engine", () => {
  const { Entrypoint, HostConfig } = configOf({
    Container: {
      Command: {
        Image: "box",
        Entrypoint: [],
        Devices: [{ Source: "/dev/a", Target: "/dev/b", Permissions: "r" }],
        Mounts: [
          { Type: "bind", Source: "/a", Target: "/1", Options: ["Z"] },
          { Type: "bind", Source: "/b", Target: "/2", Options: ["rslave"] },
        ],
      },
      LogConfig: { Driver: "syslog", Options: { tag: "web" } },
    },
  });
  assert.deepEqual(Entrypoint, [""]);
  assert.deepEqual(HostConfig, {
    ...HostConfig,
    Devices: [{ PathOnHost: "/dev/a", PathInContainer: "/dev/b", CgroupPermissions: "r" }],
    Binds: ["/a:/1:rw,Z"],
    Mounts: [
      { Type: "bind", Source: "/b", Target: "/2", ReadOnly: false, BindOptions: { Propagation: "rslave" } },
    ],
    LogConfig: { Type: "syslog", Config: { tag: "web" } },
  });
});

test("passes subpaths and CPU and swap limits to the engine", () => {
  const limits = {
    MemorySwap: -1,
    CpuShares: 512,
    CpuQuota: 5000,
    CpuPeriod: 10_000,
    CpusetCpus: "0",
    OomScoreAdj: 7,
  };
  const mount = { Type: "volume", Source: "data", Target: "/a", ReadOnly: true } as const;
  const Mounts = [{ ...mount, Subpath: "www", Options: ["nocopy"] }];
  const { HostConfig } = configOf({ Container: { Command: { Image: "box", Mounts, ...limits } } });
  assert.partialDeepStrictEqual(HostConfig, limits);
  assert.deepEqual(HostConfig.Binds, []);
  assert.deepEqual(HostConfig.Mounts, [{ ...mount, VolumeOptions: { Subpath: "www", NoCopy: true } }]);
});
