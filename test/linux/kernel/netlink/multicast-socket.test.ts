import assert from "node:assert/strict";
import { test } from "node:test";
import { isKernelError } from "../../../../src/linux/kernel/kernel-error.ts";
import { discardAll, openListener } from "../../../../src/linux/kernel/netlink/listen.ts";
import { MulticastSocket } from "../../../../src/linux/kernel/netlink/multicast-socket.ts";
import {
  createLink,
  decodeLink,
  RTNLGRP_LINK,
} from "../../../../src/linux/kernel/netlink/rtnetlink/index.ts";
import { NETLINK_ROUTE } from "../../../../src/linux/kernel/netlink/socket.ts";
import * as sys from "../../../../src/linux/kernel/syscalls.ts";
import { withNetns } from "../../../support/netns-fixture.ts";

const bridge = (name: string) => createLink({ name, kind: { kind: "bridge" } });

test("drain() returns the messages since the last call", async () => {
  await withNetns(1, ([ns]) => {
    const socket = ns.run(() => MulticastSocket.open(NETLINK_ROUTE, [RTNLGRP_LINK]));
    try {
      const names = () => [...socket.drain()].map((message) => decodeLink(message)?.name);
      assert.deepEqual(names(), []);
      ns.netlink().request([bridge("a"), bridge("b")]);
      // A message is only valid until the next one is read, so decode while iterating.
      const received: (string | undefined)[] = [];
      for (const message of socket.drain()) received.push(decodeLink(message)?.name);
      assert.deepEqual(received, ["a", "b"]);
      assert.deepEqual(names(), []);
    } finally {
      socket.close();
    }
  });
});

test("after an overrun, a listener socket throws ENOBUFS once and then resumes receiving", async () => {
  await withNetns(1, ([ns]) => {
    using descriptor = sys.own(ns.run(() => openListener(NETLINK_ROUTE, [RTNLGRP_LINK], 4096)));
    const socket = ns.netlink();
    socket.request(Array.from({ length: 20 }, (_, i) => bridge(`b${i}`)));
    const buffer = Buffer.alloc(64 * 1024);
    const receive = () => sys.recv(descriptor.fd, buffer, sys.MSG_DONTWAIT, "test");
    assert.throws(receive, (error) => isKernelError(error, "ENOBUFS"));
    discardAll(descriptor.fd);
    assert.throws(receive, (error) => isKernelError(error, "EAGAIN"));
    socket.request([bridge("after")]);
    assert.ok(receive() > 0);
  });
});
