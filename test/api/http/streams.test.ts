import assert from "node:assert/strict";
import http from "node:http";
import { finished } from "node:stream/promises";
import { describe, it } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { WeftClient } from "../../../src/api/client/index.ts";
import { type Event, type EventQuery, type Network, serveHttp } from "../../../src/api/index.ts";
import { WeftError } from "../../../src/core/index.ts";
import { peerUid } from "../../../src/linux/kernel/index.ts";
import { collectAll, fakeService, sampleEvent, sampleNetwork, toAsync } from "../fake-service.ts";
import { logTo, rawRequest, withServer } from "../http-fixture.ts";

describe("list responses", () => {
  it("streams a long list in full, with backpressure", async () => {
    const total = 20_000;
    let read = 0;
    const networks = Array.from({ length: total }, (_, n) =>
      counted({ ...sampleNetwork, Name: `net${n}` }, () => read++),
    );
    const { service } = fakeService({ networks: () => networks });
    await withServer(service, async ({ socketPath }) => {
      const response = await headOf(socketPath, "/v1/networks");
      while (read === 0) await turn();
      for (let n = 0; n < 50; n++) await turn();
      assert.ok(read < total / 5, `${read} of ${total} were read ahead`);
      const text = (await collectAll(response)).join("");
      assert.deepEqual(
        JSON.parse(text).map(({ Name }: Network) => Name),
        networks.map(({ Name }) => Name),
      );
    });
  });

  it("stops serializing the list when the client disconnects", async () => {
    const total = 20_000;
    let read = 0;
    const networks = Array.from({ length: total }, () => counted(sampleNetwork, () => read++));
    const { service } = fakeService({ networks: () => networks });
    await withServer(service, async ({ socketPath, server, log }) => {
      const response = await headOf(socketPath, "/v1/networks");
      response.destroy();
      while (server.connections > 0) await turn();
      await turn();
      assert.ok(read < total / 5);
      assert.deepEqual(
        log.map(({ level, fields }) => [level, fields.responded]),
        [["debug", false]],
      );
    });
  });

  it("handles an empty list", async () => {
    const { service } = fakeService({ networks: () => [] });
    await withServer(service, async ({ client }) => assert.deepEqual(await client.networks(), []));
  });
});

describe("event stream", () => {
  it("resumes across a daemon restart without gaps or duplicates", async () => {
    const journal = new EventJournal();
    const { service } = fakeService({ events: (query) => journal.events(query) });
    const seen: string[] = [];
    await withServer(service, async ({ client, server, socketPath }) => {
      for (let n = 1; n <= 3; n++) journal.append();
      const reading = (async () => {
        for await (const { Id } of client.events({ since: "0" })) seen.push(Id);
      })();
      const lost = assert.rejects(reading, { code: "RESPONSE_LOST" });
      while (seen.length < 3) await turn();
      journal.append();
      await server.close(0); // the reader may or may not have received event 4
      await lost;
      journal.append();

      const next = await serveHttp(service, { socketPath, log: logTo([]), peerUid });
      try {
        for await (const { Id } of client.events({ since: seen.at(-1) })) {
          seen.push(Id);
          if (Id === "5") journal.append();
          if (Id === "6") break;
        }
        assert.deepEqual(seen, ["1", "2", "3", "4", "5", "6"]);
        while (next.connections > 0) await turn();
        assert.equal(journal.readers, 0);
      } finally {
        await next.close(0);
      }
    });
  });

  it("sends blank keep-alive lines while idle, which the client skips", async () => {
    const journal = new EventJournal();
    const { service } = fakeService({ events: (query) => journal.events(query) });
    await withServer(
      service,
      async ({ socketPath, client }) => {
        const response = await headOf(socketPath, "/v1/events");
        let text = "";
        for await (const chunk of response) {
          text += chunk;
          if (text.length > 3) break;
        }
        assert.equal(text.replaceAll("\n", ""), "");

        const first = client.events()[Symbol.asyncIterator]().next();
        while (journal.readers === 0) await turn();
        for (let beats = 0; beats < 20; beats++) await turn();
        journal.append();
        assert.deepEqual((await first).value, sampleEvent(1));
      },
      { limits: { heartbeatMs: 1, firstItemMs: 1 } },
    );
  });

  it("stops when the client disconnects", async () => {
    const journal = new EventJournal();
    const { service } = fakeService({ events: (query) => journal.events(query) });
    await withServer(service, async ({ socketPath, log }) => {
      const abort = new AbortController();
      const next = new WeftClient({ socketPath, signal: abort.signal }).events().next();
      while (journal.readers === 0) await turn();
      abort.abort();
      await assert.rejects(next, { code: "ABORTED" });
      while (journal.readers > 0) await turn();
      assert.ok(log.every(({ level }) => level === "debug"));
    });
  });
});

describe("streaming responses", () => {
  it("returns an error status if the stream fails before its first item", async () => {
    const { service } = fakeService({
      // biome-ignore lint/correctness/useYield: it throws before its first item
      async *logs() {
        await turn();
        throw new WeftError("CONTAINER_NOT_FOUND", "No such sandbox: db");
      },
    });
    await withServer(service, async ({ client, socketPath }) => {
      await assert.rejects(collectAll(client.logs("db")), { code: "CONTAINER_NOT_FOUND" });
      assert.equal((await rawRequest(socketPath, "GET", "/v1/containers/db/logs")).status, 404);
    });
  });

  it("aborts the connection on a mid-stream error so the client detects truncation", async () => {
    const failure = new WeftError("STORE", "disk gone");
    const { service } = fakeService({
      async *backup() {
        yield Buffer.from("half");
        throw failure;
      },
    });
    await withServer(service, async ({ client, log }) => {
      const chunks: Uint8Array[] = [];
      await assert.rejects(
        async () => {
          for await (const chunk of client.backup()) chunks.push(chunk);
        },
        { code: "RESPONSE_LOST" },
      );
      assert.equal(Buffer.concat(chunks).toString(), "half");
      assert.deepEqual(
        log.filter(({ level }) => level === "error").map(({ fields }) => fields.err),
        [failure],
      );
    });
  });

  it("sends response headers even if the stream has no data yet", async () => {
    const { service } = fakeService({ logs: (_reference, { signal }) => idleStream(signal) });
    await withServer(
      service,
      async ({ socketPath }) => {
        const response = await headOf(socketPath, "/v1/containers/db/logs?follow");
        assert.equal(response.statusCode, 200);
        response.destroy();
      },
      { limits: { firstItemMs: 1 } },
    );
  });

  it("sends many lines in each chunk", async () => {
    const { service } = fakeService({ events: () => toAsync(Array(3000).fill(sampleEvent(1))) });
    await withServer(service, async ({ socketPath }) => {
      const response = await headOf(socketPath, "/v1/events");
      let chunks = 0;
      await finished(response.on("data", () => chunks++));
      assert.ok(chunks < 60, `${chunks} chunks`);
    });
  });

  it("applies backpressure to byte streams", async () => {
    let produced = 0;
    const { service } = fakeService({
      async *logs() {
        for (; produced < 300; produced++) yield Buffer.alloc(65_536, produced % 256);
      },
    });
    await withServer(service, async ({ socketPath }) => {
      const response = await headOf(socketPath, "/v1/containers/db/logs");
      for (let n = 0; n < 100; n++) await turn();
      assert.ok(produced < 100, `${produced} of 300 chunks were read ahead`);
      let length = 0;
      for await (const chunk of response) length += chunk.length;
      assert.equal(length, 300 * 65_536);
    });
  });
});

/** Sends a GET and returns the response without reading its body. */
function headOf(socketPath: string, path: string): Promise<http.IncomingMessage> {
  return new Promise((resolve, reject) => {
    const request = http.get({ socketPath, path, agent: false }, resolve);
    request.on("error", reject);
  });
}

/** Returns a copy of `network` that calls `onSerialize` whenever it is serialized. */
function counted(network: Network, onSerialize: () => void): Network {
  const toJSON = () => {
    onSerialize();
    return network;
  };
  return Object.defineProperty({ ...network }, "toJSON", { value: toJSON });
}

async function* idleStream(signal: AbortSignal): AsyncGenerator<Uint8Array> {
  await new Promise((resolve) => signal.addEventListener("abort", resolve));
}

/** An in-memory stand-in for the daemon's event log, with sequential IDs and no expiry. */
class EventJournal {
  readonly #events: Event[] = [];
  readonly #waiters = new Set<() => void>();
  readers = 0;

  append(): void {
    this.#events.push(sampleEvent(this.#events.length + 1));
    for (const wake of this.#waiters) wake();
  }

  async *events({ since, signal }: EventQuery): AsyncGenerator<Event> {
    this.readers++;
    try {
      let at = since === undefined ? this.#events.length : Number(since);
      while (!signal.aborted) {
        const event = this.#events[at];
        if (event === undefined) await this.#waitForEvent(signal);
        else {
          at++;
          yield event;
        }
      }
    } finally {
      this.readers--;
    }
  }

  #waitForEvent(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = () => {
        this.#waiters.delete(wake);
        signal.removeEventListener("abort", wake);
        resolve();
      };
      this.#waiters.add(wake);
      signal.addEventListener("abort", wake);
    });
  }
}
