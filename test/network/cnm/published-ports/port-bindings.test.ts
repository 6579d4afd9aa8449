import assert from "node:assert/strict";
import { test } from "node:test";
import { formatHostPort, type PortBinding } from "../../../../src/network/ports/index.ts";
import { withFakeHost } from "../world.ts";

const formatted = (bindings: readonly PortBinding[]) =>
  bindings
    .filter(({ hostAddress }) => hostAddress !== "::")
    .map((one) => `${formatHostPort(one)}>${one.port}`)
    .sort();

const choices: readonly (readonly [ports: readonly string[], bindings: readonly string[]])[] = [
  [
    ["8000-8010:80", "8000:443"],
    ["0.0.0.0:8000/tcp>443", "0.0.0.0:8001/tcp>80"],
  ],
  [
    ["8000-8010:80", "8000:80"],
    ["0.0.0.0:8000/tcp>80", "0.0.0.0:8001/tcp>80"],
  ],
  [
    ["8000-8010:80", "8000-8001:81", "8000-8001:82"],
    ["0.0.0.0:8000/tcp>81", "0.0.0.0:8001/tcp>82", "0.0.0.0:8002/tcp>80"],
  ],
  [
    ["80", "127.0.0.1:49153:443"],
    ["0.0.0.0:49154/tcp>80", "127.0.0.1:49153/tcp>443"],
  ],
  [
    ["8000-8010:53/udp", "8000:443"],
    ["0.0.0.0:8000/tcp>443", "0.0.0.0:8000/udp>53"],
  ],
];

for (const [ports, bindings] of choices)
  test(`keeps the host ports allocated for ${ports.join(" and ")} when the container's default gateway changes`, () =>
    withFakeHost(async ({ controller }) => {
      const [first, second] = [
        await controller.createNetwork("bridge", "n1"),
        await controller.createNetwork("bridge", "n2"),
      ];
      const sandbox = await controller.createSandbox("c1", { ports, endpoints: [{ network: first }] });
      assert.deepEqual(formatted(sandbox.ports()), bindings);
      await sandbox.connect(second, { priority: 1 });
      assert.deepEqual(formatted(sandbox.ports()), bindings);
    }));

const chosenPorts: readonly (readonly [ports: readonly string[], differentPorts: number])[] = [
  [["0.0.0.0::80", "[::]::80"], 1],
  [["[::]::53/udp", "0.0.0.0::53/udp"], 1],
  [["127.0.0.1::80", "127.0.0.2::80", "[::1]::80"], 1],
  [["127.0.0.1:8000:443", "127.0.0.1:8000-8010:80", "[::1]:8000-8010:80"], 2],
  [["0.0.0.0::80-81", "[::]::80-81"], 2],
  [["0.0.0.0::80", "0.0.0.0::80", "[::]::80", "[::]::80"], 1],
  [["0.0.0.0::80", "127.0.0.1::80"], 2],
  [["80", "[::1]::80"], 2],
];

test("a port published on several host addresses gets the same host port on each", () =>
  withFakeHost(async ({ controller }) => {
    const first = await controller.createNetwork("bridge", "n1");
    const second = await controller.createNetwork("bridge", "n2");
    for (const [ports, differentPorts] of chosenPorts) {
      const sandbox = await controller.createSandbox("c1", { ports, endpoints: [{ network: first }] });
      const chosen = new Set(sandbox.ports().map(({ hostPort, port }) => `${hostPort}:${port}`));
      assert.equal(chosen.size, differentPorts, ports.join(" "));
      const before = sandbox.ports().map(formatHostPort).sort();
      await sandbox.connect(second, { priority: 1 });
      assert.deepEqual(sandbox.ports().map(formatHostPort).sort(), before);
      await sandbox.delete();
    }
  }));
