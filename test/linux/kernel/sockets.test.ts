import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import path from "node:path";
import { test } from "node:test";
import { parseIpv4 } from "../../../src/core/index.ts";
import { closeFd, isKernelError, openUdpAndTcp, sendUnixDatagram } from "../../../src/linux/kernel/index.ts";
import { withNetns } from "../../support/netns-fixture.ts";
import { NotifySocket } from "../../support/notify-socket.ts";

test("openUdpAndTcp() binds both sockets to the same address and port", async () => {
  await withNetns(1, async ([ns]) => {
    ns.exec("ip", "link", "set", "lo", "up");
    const { udpFd, tcpFd } = openUdpAndTcp(ns.path, parseIpv4("127.0.0.11"), 5353);
    const server = createServer((socket) => socket.end("hello"));
    try {
      assert.match(ns.exec("ss", "-Hulan"), /127\.0\.0\.11:5353/);
      server.listen({ fd: tcpFd });
      await once(server, "listening");
      assert.match(ns.exec("ss", "-Htln"), /127\.0\.0\.11:5353/);
      assert.throws(
        () => openUdpAndTcp(ns.path, parseIpv4("127.0.0.11"), 5353),
        (error) => isKernelError(error, "EADDRINUSE"),
      );
    } finally {
      closeFd(udpFd);
      server.close();
      await once(server, "close");
    }
    assert.throws(
      () => openUdpAndTcp(path.join(ns.path, "none"), parseIpv4("127.0.0.11"), 5353),
      (error) => isKernelError(error),
    );
  });
});

test("sendUnixDatagram() sends to an abstract socket and rejects invalid addresses", () => {
  const name = `@weft-datagram-${process.pid}`;
  const socket = new NotifySocket(name);
  try {
    sendUnixDatagram(name, Buffer.from("one"));
    sendUnixDatagram(name, Buffer.from("two\nlines"));
    assert.deepEqual(socket.received(), ["one", "two\nlines"]);
  } finally {
    socket.close();
  }
  assert.throws(
    () => sendUnixDatagram(name, Buffer.from("late")),
    (error) => isKernelError(error, "ECONNREFUSED"),
  );
  for (const address of ["", "relative", `/${"x".repeat(107)}`, `@${"x".repeat(107)}`])
    assert.throws(() => sendUnixDatagram(address, Buffer.from("x")), RangeError, address);
});
