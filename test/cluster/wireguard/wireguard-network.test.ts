import assert from "node:assert/strict";
import { test } from "node:test";
import { probePort } from "../../../src/network/drivers/index.ts";
import { withNetns } from "../../support/netns-fixture.ts";

/** Runs in a child process: Node binds asynchronously, which would escape the test's namespace. */
const program = `
  import { createSocket } from "node:dgram";
  import { wireguardNetwork } from "${import.meta.resolve("../../../src/cluster/wireguard/wireguard-network.ts")}";
  const open = wireguardNetwork.openProbeSocket;
  await open("127.0.0.1", (from, datagram) => {
    console.log(from + " " + datagram[0]);
    process.exit();
  });
  const sender = await open("127.0.0.2", () => {});
  await open("127.0.0.2", () => {}).catch(({ code }) => console.log(code));
  createSocket("udp4").send(Uint8Array.of(1), ${probePort}, "127.0.0.1", () => sender.send("127.0.0.1", Uint8Array.of(2)));
`;

test("accepts probes only from a privileged source port", () =>
  withNetns(["host"], ({ host }) => {
    assert.ok(probePort < 1024);
    host.exec("ip", "link", "set", "lo", "up");
    const printed = host.exec("timeout", "300", process.execPath, "--input-type=module", "--eval", program);
    assert.deepEqual(printed.trim().split("\n"), ["EADDRINUSE", "127.0.0.2 2"]);
  }));
