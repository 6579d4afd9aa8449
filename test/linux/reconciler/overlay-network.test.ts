import assert from "node:assert/strict";
import { test } from "node:test";
import { onTwoHosts, ping } from "./overlay-hosts.ts";

for (const underlay of ["192.0.2.", "fd99::"])
  test(`an overlay network between ${underlay}1 and ${underlay}2 carries IPv4 and IPv6`, () =>
    onTwoHosts(underlay, async ({ host }) => ping(host)));

/** External commands that tamper with the network, and the drift that each one causes. */
const driftCases: readonly (readonly [string, readonly string[]])[] = [
  ["bridge fdb del 02:57:00:00:00:02 dev vx0 self", ["missing fdb host vx0 self 02:57:00:00:00:02"]],
  ["bridge fdb del 02:57:00:00:00:02 dev vx0 master", ["missing fdb host vx0 master 02:57:00:00:00:02"]],
  [
    "bridge fdb replace 02:57:00:00:00:02 dev vx0 dst 192.0.2.9 self",
    ["changed fdb host vx0 self 02:57:00:00:00:02"],
  ],
  [
    "bridge fdb replace 02:57:00:00:00:02 dev vx0 master static",
    ["missing fdb host vx0 master 02:57:00:00:00:02"],
  ],
  [
    "bridge fdb add 02:57:00:00:00:09 dev vx0 dst 192.0.2.2 self",
    ["left-over fdb host vx0 self 02:57:00:00:00:09"],
  ],
  ["ip neigh del 10.88.0.2 dev ov0", ["missing neighbor host ov0 10.88.0.2"]],
  ["ip neigh replace fd88::2 lladdr 02:57:00:00:00:09 dev ov0", ["changed neighbor host ov0 fd88::2"]],
  [
    "ip neigh add 10.88.0.9 lladdr 02:57:00:00:00:09 dev ov0 protocol 119",
    ["left-over neighbor host ov0 10.88.0.9"],
  ],
  ["ip link set vx0 type bridge_slave flood on", ["changed port host vx0"]],
  ["ip link set vx0 type vxlan learning", ["changed link host vx0"]],
  ["ip link set vx0 nomaster", ["missing fdb host vx0 master 02:57:00:00:00:02", "missing port host vx0"]],
  [
    "ip link set ov0 down",
    [
      "missing address host ov0 fd88::1/64",
      "missing neighbor host ov0 10.88.0.2",
      "missing neighbor host ov0 fd88::2",
      "missing up host ov0",
    ],
  ],
];

test("detects and repairs drift in an overlay network, leaving third-party entries alone", () =>
  onTwoHosts("192.0.2.", async ({ host, reconciler }) => {
    const theirs = [
      "ip link add vx9 type vxlan id 9 dstport 9999",
      "bridge fdb add 02:57:00:00:00:09 dev vx9 dst 192.0.2.9 self",
      "ip neigh add 192.0.2.9 lladdr 02:57:00:00:00:09 dev eth0 protocol 119",
      "ip neigh add 10.88.0.8 lladdr 02:57:00:00:00:09 dev ov0",
    ];
    const run = (command: string) => {
      const [program = "", ...args] = command.split(" ");
      return host.exec(program, ...args);
    };
    for (const command of theirs) run(command);
    for (const [command, expected] of driftCases) {
      run(command);
      const drifts = await reconciler.drift();
      assert.deepEqual(drifts.map(({ drift, identity }) => `${drift} ${identity}`).sort(), expected, command);
      assert.deepEqual((await reconciler.sync()).failures, [], command);
      assert.deepEqual(await reconciler.drift(), [], command);
      ping(host);
    }
    assert.match(run("bridge fdb show dev vx9"), /02:57:00:00:00:09 dst 192.0.2.9/);
    assert.match(run("ip neigh show dev eth0"), /192.0.2.9 lladdr 02:57:00:00:00:09 PERMANENT/);
  }));
