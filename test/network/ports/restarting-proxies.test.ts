import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { isWeftError, parseAddress, WorkerThread } from "../../../src/core/index.ts";
import { type PortProxy, RestartingProxies } from "../../../src/network/ports/index.ts";
import type { ProxyThread } from "../../../src/network/ports/proxy-thread.ts";
import type { TestProxies } from "./memory-proxy-worker.ts";

const memoryWorker = new URL("./memory-proxy-worker.ts", import.meta.url);

function proxy(id: string): PortProxy {
  return { id, protocol: "tcp", fd: 1 << 25, target: parseAddress("10.0.0.2"), targetPort: 80 };
}

/** Creates a RestartingProxies backed by threads that forward no traffic, and that the test can crash. */
function restartingProxies() {
  const started: WorkerThread<TestProxies>[] = [];
  const startErrors: Error[] = [];
  const proxies = new RestartingProxies("unused", (_netnsPath, workerData) => {
    const startError = startErrors.shift();
    if (startError !== undefined) throw startError;
    const thread = new WorkerThread<TestProxies>(memoryWorker, { name: "test-proxy", workerData });
    started.push(thread);
    return thread as unknown as ProxyThread; // its methods return promises, which callers cannot tell
  });
  const failures: string[] = [];
  proxies.failures.subscribe(({ message }) => failures.push(message));
  const served = async () => started.at(-1)?.call("ids");
  const crash = async () => {
    started.at(-1)?.notify("fail");
    await assert.rejects(served(), /test crash/);
  };
  return { proxies, started, startErrors, failures, served, crash };
}

test("does not start the proxy service until a port is published", async () => {
  const { proxies, started, served } = restartingProxies();
  await proxies.stop(["a"]);
  assert.equal((await proxies.stats()).ports, 0);
  assert.equal(started.length, 0);
  await proxies.serve([proxy("a"), proxy("b")]);
  await proxies.serve([proxy("c")]);
  assert.equal(started.length, 1);
  await proxies.stop(["b"]);
  assert.deepEqual(await served(), ["a", "c"]);
  assert.equal((await proxies.stats()).ports, 2);
  await proxies.close();
});

test("warming up the proxy service repeatedly starts only one instance", async () => {
  const { proxies, started, startErrors, served } = restartingProxies();
  startErrors.push(new Error("no thread"));
  proxies.prestart();
  await proxies.stop([]);
  assert.equal(started.length, 0);
  proxies.prestart();
  await proxies.serve([proxy("a")]);
  proxies.prestart();
  await proxies.serve([proxy("b")]);
  assert.equal(started.length, 1);
  assert.deepEqual(await served(), ["a", "b"]);
  await proxies.close();
  proxies.prestart();
});

test("restarts a crashed proxy service with the same ports", async () => {
  const { proxies, started, failures, served, crash } = restartingProxies();
  await proxies.serve([proxy("a"), proxy("b")]);
  await proxies.stop(["a"]);
  await crash();
  await proxies.serve([proxy("c")]); // waits for the restart
  assert.equal(started.length, 2);
  assert.deepEqual(await served(), ["b", "c"]);
  assert.equal(failures.length, 1);
  await proxies.close();
});

test("retries a failed proxy startup when the next port is published", async () => {
  const { proxies, startErrors, failures, served, crash } = restartingProxies();
  startErrors.push(new Error("no thread"));
  await assert.rejects(proxies.serve([proxy("a")]), /no thread/);
  await proxies.serve([proxy("b")]);
  startErrors.push(new Error("no thread"));
  await crash();
  await proxies.failures.next(new AbortController().signal);
  assert.deepEqual(failures.slice(1), ["no thread"], "the failed restart is reported");
  await proxies.serve([proxy("c")]);
  assert.deepEqual(await served(), ["b", "c"]);
  await proxies.close();
});

test("does not replay a rejected request after a crash", async () => {
  const { proxies, served, crash } = restartingProxies();
  await proxies.serve([proxy("a")]);
  await assert.rejects(proxies.serve([proxy("b"), proxy("a")]), (error) =>
    isWeftError(error, "OBJECT_CONFLICT"),
  );
  await crash();
  await proxies.serve([]); // waits for the restart
  assert.deepEqual(await served(), ["a"]);
  await proxies.close();
  await assert.rejects(proxies.serve([proxy("b")]), (error) => isWeftError(error, "CONTROLLER_CLOSED"));
});

test("one failed proxy request does not affect concurrent requests", async () => {
  const { proxies, started, served, crash } = restartingProxies();
  const results = await Promise.allSettled([
    proxies.serve([proxy("a")]),
    proxies.serve([proxy("b"), proxy("a")]),
    proxies.serve([proxy("c"), proxy("d")]),
    proxies.stop(["c"]),
  ]);
  assert.deepEqual(
    results.map(({ status }) => status),
    ["fulfilled", "rejected", "fulfilled", "fulfilled"],
  );
  assert.deepEqual(await served(), ["a", "d"]);
  await crash();
  await proxies.serve([]); // waits for the restart
  assert.equal(started.length, 2);
  assert.deepEqual(await served(), ["a", "d"], "the same ports are served after a crash");
  await proxies.close();
});

test("retries in-flight requests after restarting a crashed proxy service", async () => {
  const { proxies, started, served } = restartingProxies();
  proxies.prestart();
  started[0]?.notify("fail"); // all later messages are lost
  await Promise.all([proxies.serve([proxy("a")]), proxies.serve([proxy("b")])]);
  assert.deepEqual(await served(), ["a", "b"]);
  assert.equal(started.length, 2);
  await proxies.close();
});

test("does not restart a crashed proxy service that has no ports", async () => {
  const { proxies, started, failures, crash } = restartingProxies();
  await proxies.serve([]);
  await crash();
  await setTimeout(0); // runs after the restart timer, if there is one
  assert.deepEqual([started.length, failures.length], [1, 1]);
  await proxies.close();
});
