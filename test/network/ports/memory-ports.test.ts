import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../src/core/index.ts";
import { FakePortSockets } from "./fake-port-sockets.ts";
import { MemoryPortProxies } from "./memory-port-proxies.ts";
import { checkPortProxies } from "./port-proxies-compliance.ts";
import { checkPortSockets, missingAddress } from "./port-sockets-compliance.ts";

test("MemoryPortSockets detects the same port conflicts as the kernel", () => {
  const sockets = new FakePortSockets();
  sockets.removeAddress(parseAddress(missingAddress));
  checkPortSockets(sockets);
  assert.deepEqual(sockets.opened, []);
});

test("the in-memory fake proxy passes the same contract tests as the real proxy", async () => {
  const target = parseAddress("10.0.0.2");
  const samples = ["a", "b", "c"].map(
    (id, fd) => ({ id, protocol: "tcp", fd, target, targetPort: 80 }) as const,
  );
  await checkPortProxies(new MemoryPortProxies(), samples);
});
