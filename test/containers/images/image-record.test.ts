import assert from "node:assert/strict";
import { test } from "node:test";
import { ImageConfiguration } from "../../../src/containers/images/image-record.ts";

const parse = (config: object, fields = {}) =>
  ImageConfiguration.safeParse({ rootfs: {}, config, ...fields }).data?.config;
const list = (length: number, item: (at: number) => string) => Array.from({ length }, (_, at) => item(at));
const keys = (names: readonly string[]) => Object.fromEntries(names.map((name) => [name, ""]));

const limits: Readonly<Record<string, readonly [number, (size: number) => unknown]>> = {
  Env: [1024, (size) => list(size, (at) => `V${at}=1`)],
  Cmd: [1024, (size) => list(size, String)],
  Entrypoint: [1024, (size) => list(size, String)],
  Labels: [1024, (size) => keys(list(size, String))],
  Volumes: [128, (size) => keys(list(size, (at) => `/v${at}`))],
  ExposedPorts: [1024, (size) => keys(list(size, (at) => `${2 * at + 1}/tcp`))],
  User: [4096, (size) => "x".repeat(size)],
  WorkingDir: [4096, (size) => "x".repeat(size)],
};

test("enforces size limits on image config fields", () => {
  for (const [field, [limit, ofSize]] of Object.entries(limits)) {
    assert.ok(parse({ [field]: ofSize(limit) }), field);
    assert.equal(parse({ [field]: ofSize(limit + 1) }), undefined, field);
  }
  assert.equal(parse({}, { architecture: "\x1b[2J" }), undefined);
});

test("merges exposed ports into disjoint ranges", () => {
  for (const [ports, expected] of [
    [list(2000, (at) => `${at + 1}-65535/tcp`), ["1-65535/tcp"]],
    [list(10_001, (at) => `${10_000 + at}/udp`), ["10000-20000/udp"]],
    [
      ["443", "53/udp", "53/tcp", "0/tcp", "400-500"],
      ["53/tcp", "400-500/tcp", "53/udp"],
    ],
    [["http", "8080:80/tcp"], []],
  ] as const)
    assert.deepEqual(parse({ ExposedPorts: keys(ports) })?.ExposedPorts, expected);
});

test("ignores volumes at / or under /dev, /proc and /sys", () => {
  const Volumes = keys(["/", "", "dev", "/data/../proc/sys", "//sys/fs/cgroup/", "/data", "/devices"]);
  assert.deepEqual(parse({ Volumes })?.Volumes, ["/data", "/devices"]);
});
