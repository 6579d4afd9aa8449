import assert from "node:assert/strict";
import { test } from "node:test";
import { readHostAddresses } from "../../../src/linux/facts/host-addresses.ts";
import { inNetnsAt, linkGroup } from "../../../src/linux/kernel/index.ts";
import { NETLINK_ROUTE, NetlinkSocket, rtnetlink } from "../../../src/linux/kernel/netlink/index.ts";
import { withNetns } from "../../support/netns-fixture.ts";

test("finds the routing table of each host address without dumping the containers' links", (t) =>
  withNetns(["host"], ({ host }) => {
    for (const line of [
      "link add uplink type bridge",
      `link add gateway group ${linkGroup} type bridge`,
      "address add 192.0.2.1/24 dev uplink",
      "address add 10.0.0.1/24 dev gateway",
      "rule add from 192.0.2.1 table 100",
      "rule add from 10.0.0.0/24 table 200",
    ])
      host.exec("ip", ...line.split(" "));
    using socket = inNetnsAt(host.path, () => NetlinkSocket.open(NETLINK_ROUTE));
    const dump = t.mock.method(socket, "dump").mock;
    assert.deepEqual(readHostAddresses(socket), [
      { address: "192.0.2.1", table: 100 },
      { address: "10.0.0.1" },
    ]);
    const count = dump.callCount();
    dump.resetCalls();
    rtnetlink.listAddresses(socket);
    rtnetlink.listRules(socket);
    assert.equal(count, dump.callCount(), "dumps only addresses and rules");
  }));
