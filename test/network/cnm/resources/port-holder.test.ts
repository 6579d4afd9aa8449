import assert from "node:assert/strict";
import { test } from "node:test";
import { type IpAddress, newId, parseAddress } from "../../../../src/core/index.ts";
import { reservedPorts } from "../../../../src/network/cnm/plans/ports/reserved-ports.ts";
import { portHandler } from "../../../../src/network/cnm/resources/port-holder.ts";
import { HostPorts, type PublishedPort } from "../../../../src/network/ports/index.ts";
import { FakePortSockets } from "../../ports/fake-port-sockets.ts";
import { MemoryPortProxies } from "../../ports/memory-port-proxies.ts";
import { hostPortOf } from "../../ports/samples.ts";
import { seededRandom } from "../deterministic.ts";

/** Parses a published port, such as `0.0.0.0:80/tcp 10.0.0.2:8080`. */
function forward(text: string): PublishedPort {
  const [hostPort = "", target = ""] = text.split(" ");
  const end = target.lastIndexOf(":");
  const address: IpAddress = parseAddress(target.slice(0, end));
  return { ...hostPortOf(hostPort), target: address, port: Number(target.slice(end + 1)) };
}

function setup() {
  const sockets = new FakePortSockets();
  const proxies = new MemoryPortProxies();
  const settings = () => ({ range: { first: 1, last: 2 }, reserved: [] });
  const handler = portHandler(new HostPorts({ sockets, settings }), proxies);
  const sandbox = newId(seededRandom("ports"));
  const reserved = (...texts: readonly string[]) =>
    reservedPorts({ holder: sandbox, forwards: texts.map(forward) });
  /** Lists running proxies as `0.0.0.0:80/tcp 10.0.0.2:8080`, plus any separate IPv4 target. */
  const served = () =>
    [...proxies.served.values()].map(({ id, target, targetPort, ipv4Target }) => {
      const v4 = ipv4Target === undefined ? "" : ` for IPv4 ${ipv4Target.address}:${ipv4Target.port}`;
      return `${id} ${target}:${targetPort}${v4}`;
    });
  return { sockets, handler, reserved, served };
}

const v4 = "0.0.0.0:80/tcp 10.0.0.2:8080";
const v6 = "[::]:80/tcp fd00::2:8080";
const v6ToV4 = "[::]:80/tcp 10.0.0.2:8080";
const both = "0.0.0.0:80/tcp fd00::2:8080 for IPv4 10.0.0.2:8080";

/** Each case lists the ports to publish, in order, and the userland proxies that should result. */
const rows: readonly (readonly [readonly string[], readonly string[]])[] = [
  [[v4, v6], [both]],
  [
    [v6, v4],
    ["[::]:80/tcp fd00::2:8080", "0.0.0.0:80/tcp 10.0.0.2:8080"],
  ],
  [[v4, v6ToV4], ["0.0.0.0:80/tcp 10.0.0.2:8080"]],
  [[v6], ["[::]:80/tcp fd00::2:8080"]],
  [
    [v4, v6, "127.0.0.1:81/udp 10.0.0.2:53"],
    [both, "127.0.0.1:81/udp 10.0.0.2:53"],
  ],
  [["0.0.0.0:80/sctp 10.0.0.2:80", "[::]:80/sctp fd00::2:80"], []],
];

test("serves a dual-stack port with one proxy that picks the target by address family", async () => {
  for (const [forwards, expected] of rows) {
    const { handler, reserved, served, sockets } = setup();
    await handler.acquire(reserved(...forwards));
    assert.deepEqual(served(), expected);
    await handler.release(reserved(...forwards));
    assert.deepEqual([served(), sockets.opened], [[], []]);
  }
});

test("changing the published ports leaks no proxy or socket", async () => {
  const plans: readonly (readonly string[])[] = [
    ...rows.map(([forwards]) => forwards),
    [v4],
    [],
    [v4, "[::]:80/tcp fd00::3:8080"],
    ["0.0.0.0:80/tcp 10.0.0.3:8080", v6],
  ];
  for (const before of plans) {
    for (const after of plans) {
      const { handler, reserved, served, sockets } = setup();
      await handler.acquire(reserved(...before));
      await handler.change?.(reserved(...after), reserved(...before));
      const what = `${before.join()} then ${after.join()}`;
      assert.deepEqual(sockets.opened, after.map((text) => text.split(" ")[0]).sort(), what);
      // Compare only the proxy targets, because IPv4 and IPv6 may or may not share a socket.
      assert.deepEqual(targets(served()), targets(after.filter((text) => !text.includes("sctp"))), what);
      await handler.release(reserved(...after));
      assert.deepEqual([served(), sockets.opened], [[], []], what);
    }
  }
});

function targets(lines: readonly string[]): readonly string[] {
  return [...new Set(lines.flatMap((line) => line.split(/ for IPv4 | /).slice(1)))].sort();
}
