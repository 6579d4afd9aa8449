import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../../src/core/index.ts";
import {
  type DeleteFlowsEffect,
  hostNetns,
  isKernelError,
  LinuxKernel,
} from "../../../../src/linux/kernel/index.ts";
import { listFlows } from "../../../../src/linux/kernel/netlink/conntrack/index.ts";
import { NETLINK_NETFILTER } from "../../../../src/linux/kernel/netlink/socket.ts";
import { withNetns } from "../../../support/netns-fixture.ts";
import { insertFlow, type PublishedFlow } from "../flows.ts";

const flow = (more: Partial<PublishedFlow>): PublishedFlow => ({
  protocol: "udp",
  to: "192.0.2.1",
  port: 53,
  backend: "10.0.0.2",
  client: "192.0.2.7",
  ...more,
});
const six = { to: "2001:db8::1", backend: "fd00::2", client: "2001:db8::7" };

/** The conntrack flows that each test starts with, by name. */
const flows: Readonly<Record<string, PublishedFlow>> = {
  "udp 53": flow({}),
  "udp 53 to another address": flow({ to: "192.0.2.2", client: "192.0.2.9" }),
  "udp 54": flow({ port: 54 }),
  "udp 53 to another sandbox": flow({ backend: "10.0.0.3", client: "192.0.2.8" }),
  "tcp 53": flow({ protocol: "tcp" }),
  "udp 53 over IPv6": flow(six),
  "tcp 80 over IPv6": flow({ ...six, protocol: "tcp", port: 80 }),
};

const deleteFlows = (more: Partial<DeleteFlowsEffect>): DeleteFlowsEffect => ({
  effect: "delete-flows",
  netns: hostNetns,
  family: 4,
  ...more,
});
const one = parseAddress("192.0.2.1");
const sandbox = parseAddress("10.0.0.2");
const everything = Object.keys(flows);
const allExcept = (...gone: readonly string[]) => everything.filter((name) => !gone.includes(name));

const rows: readonly (readonly [string, readonly DeleteFlowsEffect[], readonly string[]])[] = [
  ["an empty filter list", [], everything],
  [
    "a port",
    [deleteFlows({ protocol: 17, originalAddress: one, originalPort: 53 })],
    allExcept("udp 53", "udp 53 to another sandbox"),
  ],
  [
    "a port on any address",
    [deleteFlows({ protocol: 17, originalPort: 53 })],
    allExcept("udp 53", "udp 53 to another address", "udp 53 to another sandbox"),
  ],
  [
    "two ports and a container",
    [
      deleteFlows({ protocol: 17, originalAddress: one, originalPort: 54 }),
      deleteFlows({ protocol: 6, originalPort: 53 }),
      deleteFlows({ replySource: parseAddress("10.0.0.3") }),
    ],
    allExcept("udp 54", "tcp 53", "udp 53 to another sandbox"),
  ],
  [
    "a container and protocol",
    [deleteFlows({ protocol: 17, replySource: sandbox })],
    allExcept("udp 53", "udp 53 to another address", "udp 54"),
  ],
  [
    "an original source and a reply source",
    [
      deleteFlows({ originalSource: parseAddress("192.0.2.8") }),
      deleteFlows({ replySource: sandbox, protocol: 6 }),
    ],
    allExcept("udp 53 to another sandbox", "tcp 53"),
  ],
  [
    "a client",
    [deleteFlows({ originalSource: parseAddress("192.0.2.9") })],
    allExcept("udp 53 to another address"),
  ],
  [
    "an IPv6 client",
    [deleteFlows({ family: 6, originalSource: parseAddress(six.client), protocol: 17 })],
    allExcept("udp 53 over IPv6"),
  ],
  [
    "an IPv6 container",
    [deleteFlows({ family: 6, replySource: parseAddress("fd00::2"), protocol: 6 })],
    allExcept("tcp 80 over IPv6"),
  ],
  [
    "both address families",
    [deleteFlows({ family: 6 }), deleteFlows({ protocol: 6 })],
    allExcept("udp 53 over IPv6", "tcp 80 over IPv6", "tcp 53"),
  ],
  [
    "filters that match nothing",
    [deleteFlows({ protocol: 132 }), deleteFlows({ originalPort: 53, replySource: one })],
    everything,
  ],
];

for (const [what, effects, left] of rows) {
  test(`deleting conntrack flows for ${what} keeps all other flows`, () =>
    withNetns(["host"], async ({ host }) => {
      using kernel = new LinuxKernel(host.path);
      const socket = host.netlink(NETLINK_NETFILTER);
      const names = new Map<number, string>();
      for (const [name, entry] of Object.entries(flows)) {
        insertFlow(host, entry);
        for (const { id } of listFlows(socket)) if (!names.has(id)) names.set(id, name);
      }
      assert.deepEqual(
        await kernel.run(effects),
        effects.map(() => undefined),
      );
      assert.deepEqual(
        listFlows(socket)
          .map(({ id }) => names.get(id))
          .sort(),
        [...left].sort(),
      );
    }));
}

test("a missing network namespace does not prevent conntrack cleanup in other namespaces", () =>
  withNetns(["host"], async ({ host }) => {
    using kernel = new LinuxKernel(host.path);
    insertFlow(host, flow({}));
    const nowhere = deleteFlows({ netns: `${host.path}-nowhere` });
    const [failed, done] = await kernel.run([nowhere, deleteFlows({})]);
    assert.ok(isKernelError(failed, "ENOENT"));
    assert.equal(done, undefined);
    assert.deepEqual(listFlows(host.netlink(NETLINK_NETFILTER)), []);
  }));
