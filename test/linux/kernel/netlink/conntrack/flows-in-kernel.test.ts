import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../../../src/core/index.ts";
import { flowDump } from "../../../../../src/linux/kernel/netlink/conntrack/flow-filter.ts";
import {
  countFlows,
  deleteFlows,
  type Flow,
  type FlowFilter,
  listFlows,
  listFlowsAsync,
  matchesFlow,
} from "../../../../../src/linux/kernel/netlink/conntrack/index.ts";
import { NETLINK_NETFILTER } from "../../../../../src/linux/kernel/netlink/socket.ts";
import { type TestNetns, withNetns } from "../../../../support/netns-fixture.ts";
import { insertFlow } from "../../flows.ts";

const address = parseAddress;

/** Inserts five DNATed flows to published ports. */
function insertFlows(host: TestNetns): void {
  insertFlow(host, { protocol: "tcp", to: "192.0.2.1", port: 80, backend: "10.0.0.2", client: "192.0.2.7" });
  insertFlow(host, { protocol: "udp", to: "192.0.2.1", port: 53, backend: "10.0.0.2", client: "192.0.2.7" });
  insertFlow(host, { protocol: "udp", to: "192.0.2.2", port: 53, backend: "10.0.0.3", client: "192.0.2.8" });
  insertFlow(host, {
    protocol: "udp",
    to: "2001:db8::1",
    port: 53,
    backend: "fd00::2",
    client: "2001:db8::7",
  });
  insertFlow(host, { protocol: "sctp", to: "192.0.2.1", port: 80, backend: "10.0.0.2", client: "192.0.2.7" });
}

const rows: readonly (readonly [FlowFilter, number])[] = [
  [{}, 5],
  [{ family: 6 }, 1],
  [{ family: 4, protocol: 17 }, 2],
  [{ protocol: 132 }, 1],
  [{ family: 4, original: { destinationPort: 53 } }, 2],
  [{ protocol: 17, original: { destination: address("192.0.2.1"), destinationPort: 53 } }, 1],
  [{ original: { destination: address("192.0.2.1") } }, 3],
  [{ reply: { source: address("10.0.0.2") } }, 3],
  [{ protocol: 6, reply: { source: address("10.0.0.2") } }, 1],
  [{ reply: { source: address("fd00::2") } }, 1],
  [{ original: { source: address("192.0.2.8") }, reply: { source: address("10.0.0.2") } }, 0],
  [{ original: { source: address("192.0.2.8"), sourcePort: 40000 } }, 1],
  [{ protocol: 17, reply: { sourcePort: 53, destinationPort: 40000 } }, 3],
];

const ids = (list: readonly Flow[]) => list.map(({ id }) => id).sort();

test("listFlows() returns exactly the flows that match the filter", () =>
  withNetns(1, async ([host]) => {
    const socket = host.netlink(NETLINK_NETFILTER);
    assert.equal(countFlows(socket), 0);
    insertFlows(host);
    const all = listFlows(socket);
    assert.equal(countFlows(socket), all.length);
    assert.deepEqual(ids(await listFlowsAsync(socket, {})), ids(all));
    for (const [filter, count] of rows) {
      const found = listFlows(socket, filter);
      assert.equal(found.length, count, JSON.stringify(filter));
      const expected = all.filter((flow) => matchesFlow(filter, flow));
      assert.deepEqual(ids(found), ids(expected), JSON.stringify(filter));
    }
  }));

test("filters flows by address and port in the kernel", () =>
  withNetns(1, ([host]) => {
    insertFlows(host);
    const socket = host.netlink(NETLINK_NETFILTER);
    for (const [filter, count] of rows) {
      const { family, protocol, original, reply } = filter;
      const ports = original?.destinationPort ?? original?.sourcePort;
      const addresses = original?.source ?? original?.destination ?? reply?.source;
      // Skip filters that the kernel can't evaluate. weft applies those in user space.
      if ((ports !== undefined && protocol === undefined) || reply?.sourcePort !== undefined) continue;
      if (addresses?.includes(":")) continue;
      if (family === undefined && addresses === undefined && protocol !== undefined) continue;
      assert.equal(socket.dump(flowDump(filter), () => true).length, count, JSON.stringify(filter));
    }
  }));

test("deleteFlows() deletes only the given flows, and ignores missing ones", () =>
  withNetns(1, ([host]) => {
    insertFlows(host);
    const socket = host.netlink(NETLINK_NETFILTER);
    const targets = listFlows(socket, { reply: { source: address("10.0.0.2") } });
    assert.equal(deleteFlows(socket, targets.slice(0, 1)), 1);
    assert.equal(deleteFlows(socket, targets), 2);
    assert.equal(deleteFlows(socket, targets), 0);
    const left = listFlows(socket)
      .map(({ reply }) => reply.source)
      .sort();
    assert.deepEqual(left, ["10.0.0.3", "fd00::2"]);
  }));

test("does not delete a newer flow with the same tuples but a different ID", () =>
  withNetns(1, ([host]) => {
    insertFlows(host);
    const socket = host.netlink(NETLINK_NETFILTER);
    const flows = listFlows(socket);
    const others = flows.map((flow) => ({ ...flow, id: flow.id ^ 1 }));
    assert.equal(deleteFlows(socket, others), 0);
    assert.equal(deleteFlows(socket, flows), 5);
  }));

test("deletes ICMP flows and flows in a conntrack zone", () =>
  withNetns(1, ([host]) => {
    host.exec(
      "conntrack",
      "-I",
      "-p",
      "icmp",
      "-s",
      "192.0.2.7",
      "-d",
      "192.0.2.1",
      "--icmp-type",
      "8",
      "--icmp-code",
      "0",
      "--icmp-id",
      "77",
      "-t",
      "30",
    );
    host.exec(
      "conntrack",
      "-I",
      "-p",
      "icmpv6",
      "-s",
      "fd00::7",
      "-d",
      "fd00::1",
      "--icmpv6-type",
      "128",
      "--icmpv6-code",
      "0",
      "--icmpv6-id",
      "78",
      "-t",
      "30",
    );
    insertFlow(
      host,
      { protocol: "udp", to: "192.0.2.1", port: 53, backend: "10.0.0.2", client: "192.0.2.7" },
      "-w",
      "9",
    );
    insertFlow(
      host,
      { protocol: "udp", to: "192.0.2.1", port: 53, backend: "10.0.0.2", client: "192.0.2.7" },
      "--orig-zone",
      "7",
    );
    const socket = host.netlink(NETLINK_NETFILTER);
    const flows = listFlows(socket);
    assert.equal(flows.length, 4);
    assert.equal(deleteFlows(socket, flows), 4);
    assert.deepEqual(listFlows(socket), []);
  }));
