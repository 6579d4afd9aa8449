import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress, type WeftError } from "../../../src/core/index.ts";
import { MemoryPortProxies, MemoryPortSockets } from "../../../src/network/ports/index.ts";
import { checkPortProxies } from "./port-proxies-compliance.ts";
import { checkPortSockets, missingAddress } from "./port-sockets-compliance.ts";
import { hostPortOf } from "./samples.ts";

test("MemoryPortSockets detects the same port conflicts as the kernel", () => {
  const sockets = new MemoryPortSockets();
  sockets.removeAddress(parseAddress(missingAddress));
  checkPortSockets(sockets);
  assert.deepEqual(sockets.opened, []);
});

test("MemoryPortSockets simulates occupied ports and missing addresses", () => {
  const sockets = new MemoryPortSockets();
  const port = hostPortOf("192.0.2.1:80/tcp");
  sockets.occupy(hostPortOf("0.0.0.0:80/tcp"));
  assert.deepEqual(sockets.open(port), { kind: "taken" });
  sockets.vacate(hostPortOf("0.0.0.0:80/tcp"));
  sockets.removeAddress(port.hostAddress);
  assert.deepEqual(sockets.open(port), { kind: "no-address" });
  sockets.addAddress(port.hostAddress);
  assert.equal(sockets.open(port).kind, "open");
  assert.throws(() => sockets.occupy(port), RangeError);
  sockets.closeAll();
  sockets.occupy(port);
  assert.deepEqual(sockets.opened, []);
  assert.throws(() => sockets.close(1 << 24), RangeError);
});

test("the in-memory fake proxy passes the same contract tests as the real proxy", async () => {
  const target = parseAddress("10.0.0.2");
  const samples = ["a", "b", "c"].map(
    (id, fd) => ({ id, protocol: "tcp", fd, target, targetPort: 80 }) as const,
  );
  await checkPortProxies(new MemoryPortProxies(), samples);
});

test("the in-memory fake proxy emits a failure event on a simulated crash", async () => {
  const proxies = new MemoryPortProxies();
  const failures: WeftError[] = [];
  proxies.failures.subscribe((error) => failures.push(error));
  proxies.crash();
  assert.equal(failures.length, 1);
  await assert.rejects(proxies.stats(), { code: "INTERNAL" });
  await proxies.close();
});
