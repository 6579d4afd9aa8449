import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { suite, test } from "node:test";
import type { Worker } from "node:worker_threads";
import type { ControllerEvent } from "../../src/index.ts";
import type { DnsResult } from "./agent-protocol.ts";
import { addressesOf } from "./sandbox-addresses.ts";
import { setHostResolvConf, withHost } from "./test-host.ts";

/** Records the worker threads that this process starts until `end` is called. */
function startedThreads(): { readonly threads: readonly Worker[]; end(): void } {
  const threads: Worker[] = [];
  const note = (worker: Worker) => void threads.push(worker);
  process.on("worker", note);
  return { threads, end: () => void process.off("worker", note) };
}

function resolved(address: string): DnsResult {
  return { rcode: "NOERROR", data: [address] };
}

suite("resolver thread crash", () => {
  test("the DNS resolver restarts after a crash and serves names added during the outage", () =>
    withHost(
      async (host) => {
        const started = startedThreads();
        const controller = await host.open();
        const first = started.threads[0]; // the resolver thread starts first
        const events: ControllerEvent["event"][] = [];
        controller.events.subscribe(({ event }) => void events.push(event));
        const network = await controller.createNetwork("bridge", "blue");
        const web = await controller.createSandbox("web", { endpoints: [{ network }] });
        const client = await controller.createSandbox("client", { endpoints: [{ network }] });
        const agent = await host.agent(client);
        const webAnswer = resolved((await addressesOf(web)).ipv4);
        assert.deepEqual(await agent.name("web"), webAnswer);

        const threadsBefore = started.threads.length;
        const ended = first?.terminate();
        const late = await controller.createSandbox("late", { endpoints: [{ network }] });
        await ended;
        assert.deepEqual(events, ["resolver-crashed"]);
        const lateAnswer = resolved((await addressesOf(late)).ipv4);
        const lateAgent = await host.agent(late);
        const assertResolves = async (transport: "udp" | "tcp") => {
          assert.deepEqual(await agent.name("web", "A", transport), webAnswer);
          assert.deepEqual(await agent.name("late.blue", "A", transport), lateAnswer);
          assert.deepEqual(await lateAgent.name("web", "A", transport), webAnswer);
        };
        await assertResolves("udp");
        const openBefore = openDescriptors();

        const [second, ...others] = started.threads.slice(threadsBefore);
        assert.deepEqual(others, []);
        await second?.terminate();
        assert.equal((await controller.stats()).dns?.sandboxes, 3);
        assert.deepEqual(events, ["resolver-crashed", "resolver-crashed"]);
        await assertResolves("udp");
        assert.equal(openDescriptors(), openBefore);
        await assertResolves("tcp");
        assert.deepEqual(await controller.drift(), []);
        await late.delete();
        assert.equal((await agent.name("late")).rcode, "NXDOMAIN");
        started.end();
      },
      {
        opened: false,
        tolerated: ["resolver-crashed"],
        prepare: async (host) => setHostResolvConf(host, "search example.test\n"),
      },
    ));
});

function openDescriptors(): number {
  return readdirSync("/proc/self/fd").length;
}
