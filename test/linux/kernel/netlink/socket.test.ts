import assert from "node:assert/strict";
import { test } from "node:test";
import { isWeftError, parseInterfaceAddress } from "../../../../src/core/index.ts";
import { isKernelError } from "../../../../src/linux/kernel/kernel-error.ts";
import { openListener } from "../../../../src/linux/kernel/netlink/listen.ts";
import type { NetlinkMessage, NetlinkRequest } from "../../../../src/linux/kernel/netlink/message.ts";
import {
  addAddress,
  changeLink,
  createLink,
  decodeLink,
  deleteLink,
  getLink,
  listLinks,
} from "../../../../src/linux/kernel/netlink/rtnetlink/index.ts";
import { NETLINK_ROUTE, NetlinkSocket } from "../../../../src/linux/kernel/netlink/socket.ts";
import { inNetnsAt } from "../../../../src/linux/kernel/netns.ts";
import * as sys from "../../../../src/linux/kernel/syscalls.ts";
import { withNetns } from "../../../support/netns-fixture.ts";
import { withScriptedKernel } from "./scripted-kernel.ts";

const bridge = (name: string) => createLink({ name, kind: { kind: "bridge" } });

test("one rejected request does not stop the rest of a batch", async () => {
  await withNetns(1, ([ns]) => {
    const socket = ns.netlink();
    const outcomes = socket.request([
      bridge("a"),
      bridge("a"),
      deleteLink("nothing"),
      bridge("b"),
      deleteLink(4711),
    ]);
    assert.deepEqual(
      outcomes.map((one) => one?.errnoName),
      [undefined, "EEXIST", "ENODEV", undefined, "ENODEV"],
    );
    assert.equal(listLinks(socket).length, 3);
  });
});

test("errors include the call, the object and the kernel's extended ACK message", async () => {
  await withNetns(1, ([ns]) => {
    const socket = ns.netlink();
    const request = createLink({ name: "x", kind: { kind: "other", name: "nosuchkind" } });
    assert.throws(
      () => socket.execute(request),
      (error) => {
        assert.ok(isKernelError(error, "EOPNOTSUPP"));
        assert.equal(error.message, "RTM_NEWLINK link x: EOPNOTSUPP (Unknown device type)");
        return true;
      },
    );
    const [outcome] = socket.request([changeLink("lo", { mtu: 0xffffffff })]);
    assert.equal(outcome?.errnoName, "EINVAL");
  });
});

test("other processes cannot send messages to weft's netlink sockets", () =>
  withNetns(1, ([ns]) => {
    ns.netlink();
    using _listener = sys.own(inNetnsAt(ns.path, () => openListener(NETLINK_ROUTE, [], 4096)));
    using attacker = sys.own(
      inNetnsAt(ns.path, () => sys.socket(sys.AF_NETLINK, sys.SOCK_RAW, NETLINK_ROUTE)),
    );
    // Columns of /proc/net/netlink: address, protocol, port. The kernel's own sockets have port 0.
    const rows = ns.exec("cat", "/proc/net/netlink").split("\n").slice(1);
    const ports = rows.map((row) => Number(row.split(/\s+/)[2])).filter((port) => port > 0);
    assert.equal(ports.length, 2);
    for (const port of ports) {
      const address = Buffer.alloc(12); // struct sockaddr_nl
      address.writeUInt16LE(sys.AF_NETLINK, 0);
      address.writeUInt32LE(port, 4);
      sys.connect(attacker.fd, address, "weft's socket");
      assert.throws(
        () => sys.send(attacker.fd, Buffer.alloc(16), "send", "weft's socket"),
        (error) => isKernelError(error, "ECONNREFUSED"),
      );
    }
  }));

test("returns a result for every request in a batch of 1,000", async () => {
  await withNetns(1, ([ns]) => {
    const socket = ns.netlink();
    const add = (i: number) =>
      addAddress({ link: 1, address: parseInterfaceAddress(`10.0.${i >> 8}.${i & 255}/32`) });
    const requests = Array.from({ length: 1000 }, (_, i) => add(i));
    assert.deepEqual(socket.request(requests).filter(Boolean), []);
    assert.ok(socket.request(requests).every((one) => one?.errnoName === "EEXIST"));
  });
});

test("throws ENOBUFS when errors overflow the receive buffer, then recovers", async () => {
  await withNetns(1, ([ns]) => {
    // Open the socket manually so that we can shrink its receive buffer.
    const fd = ns.run(() => sys.socket(sys.AF_NETLINK, sys.SOCK_RAW, NETLINK_ROUTE));
    sys.setsockopt(fd, sys.SOL_SOCKET, sys.SO_RCVBUF, 4096);
    using socket = NetlinkSocket.adopt(fd);
    const requests = Array.from({ length: 500 }, () => deleteLink("nothing"));
    assert.throws(
      () => socket.request(requests),
      (error) => isKernelError(error, "ENOBUFS"),
    );
    assert.equal(getLink(socket, "lo")?.index, 1);
    assert.deepEqual(
      listLinks(socket).map((one) => one.name),
      ["lo"],
    );
  });
});

test("rejects synchronous calls while an asynchronous request is pending", async () => {
  await withNetns(1, async ([ns]) => {
    const socket = ns.netlink();
    const order: string[] = [];
    const slow = ["a", "b", "c"].map(async (name) => {
      const outcomes = await socket.requestAsync([bridge(name), bridge(name)]);
      order.push(name);
      return outcomes.map((one) => one?.errnoName);
    });
    for (const attempt of [
      () => socket.request([bridge("d")]),
      () => listLinks(socket),
      () => getLink(socket, "lo"),
    ]) {
      assert.throws(attempt, (error) => isWeftError(error, "INTERNAL"));
    }
    const expected = [undefined, "EEXIST"];
    assert.deepEqual(await Promise.all(slow), [expected, expected, expected]);
    assert.deepEqual(order, ["a", "b", "c"]);
    assert.deepEqual(
      listLinks(socket).map((one) => one.name),
      ["lo", "a", "b", "c"],
    );
  });
});

test("requestAsync() calls on different sockets run concurrently", async () => {
  await withNetns(1, async ([ns]) => {
    const sockets = Array.from({ length: 8 }, () => ns.netlink());
    const results = await Promise.all(
      sockets.map((socket, i) => socket.requestAsync([bridge(`b${i}`), changeLink(`b${i}`, { up: true })])),
    );
    assert.deepEqual(results.flat().filter(Boolean), []);
    assert.equal(listLinks(ns.netlink()).length, 9);
  });
});

test("a requestAsync() call that fails to encode does not block the next one", async () => {
  await withNetns(1, async ([ns]) => {
    const socket = ns.netlink();
    const broken: NetlinkRequest = { ...bridge("x"), body: () => assert.fail("torn") };
    const first = socket.requestAsync([broken]);
    const second = socket.requestAsync([bridge("a")]);
    await assert.rejects(first, /torn/);
    assert.deepEqual(await second, [undefined]);
  });
});

const dumpRequest: NetlinkRequest = {
  type: 18,
  flags: 0,
  call: "RTM_GETLINK",
  object: "links",
  body: (writer) => writer.zeros(16),
};
const typeOf = (message: NetlinkMessage) => message.type;

test("retries an interrupted dump (NLM_F_DUMP_INTR)", async () => {
  await withScriptedKernel(({ socket, respond }) => {
    respond([
      { sequence: 1, type: 16, flags: 0x12 },
      { sequence: 1, type: 3 },
    ]);
    respond([
      { sequence: 1, type: 99 }, // late
      { sequence: 2, type: 17 },
      { sequence: 2, type: 3 },
    ]);
    assert.deepEqual(socket.dump(dumpRequest, typeOf), [17]);
  });
});

test("throws the kernel's errno when a netlink dump fails partway", async () => {
  await withScriptedKernel(({ socket, respond }) => {
    respond([
      { sequence: 1, type: 16 },
      { sequence: 1, type: 3, errno: 19 },
    ]);
    assert.throws(
      () => socket.dump(dumpRequest, typeOf),
      (error) => isKernelError(error, "ENODEV"),
    );
  });
});

test("the socket stays usable after a message in a dump fails to decode", async () => {
  await withNetns(1, ([ns]) => {
    const socket = ns.netlink();
    socket.request(Array.from({ length: 50 }, (_, i) => bridge(`b${i}`)));
    const failing = () => {
      throw new RangeError("unreadable");
    };
    assert.throws(() => socket.dump(dumpRequest, failing), /unreadable/);
    assert.equal(socket.dump(dumpRequest, decodeLink).length, 51);
  });
});

test("ignores a late reply to a request that has timed out", async () => {
  await withScriptedKernel(({ socket, respond }) => {
    assert.throws(
      () => socket.request([bridge("a")]),
      (error) => isKernelError(error, "ETIMEDOUT"),
    );
    respond([
      { sequence: 1, type: 2, errno: 17 },
      { sequence: 2, type: 2, errno: 0 },
    ]);
    assert.deepEqual(socket.request([bridge("b")]), [undefined]);
  });
});
