import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { HostWebhooks } from "../../../src/diagnostics/index.ts";
import {
  savedState,
  stateKey,
  stateTable,
  webhookTable,
} from "../../../src/diagnostics/notifications/records.ts";
import { seededRandom, TestClock } from "../../network/cnm/deterministic.ts";

function openWebhooks() {
  const clock = new TestClock();
  const manager = { store: new MemoryStore(), clock, random: seededRandom("webhooks") };
  return { ...manager, webhooks: new HostWebhooks({ manager, nodeRpc: { hostnameOf: () => "east" } }) };
}

/** Adds a webhook for a local server, whose URL is full of canaries. */
async function withReceiver(t, respond, Heartbeat = false) {
  const opened = openWebhooks();
  const requests = [];
  const server = createServer(async (request, response) => {
    requests.push({ request, body: await text(request) });
    respond(response, opened.clock);
  }).listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  const Url = `http://user:canary@127.0.0.1:${server.address().port}/canary?token=canary`;
  await opened.webhooks.add({ Name: "chat", Url, Heartbeat });
  return { ...opened, server, requests };
}

test("a test posts JSON with the URL's credentials, and the list has no part of the URL", async (t) => {
  const { webhooks, requests } = await withReceiver(t, (response) => response.writeHead(204).end());
  await webhooks.test("chat");
  const [{ request, body }] = requests;
  assert.deepEqual(
    [
      request.method,
      request.url,
      request.headers["content-type"],
      request.headers.authorization,
      JSON.parse(body).weft.event,
    ],
    ["POST", "/canary?token=canary", "application/json", `Basic ${btoa("user:canary")}`, "test"],
  );
  assert.doesNotMatch(JSON.stringify(webhooks.list()), /canary|127/);
});

test("a test that passes ends the report of an earlier failure", async (t) => {
  const { webhooks, store } = await withReceiver(t, (response) => response.end());
  const failures = [
    { webhook: "chat", reset: webhookTable.get(store, "chat").reset, reason: "HTTP status 400" },
  ];
  await store.transact((transaction) =>
    stateTable.put(transaction, stateKey, { ...savedState(transaction), failures }),
  );
  assert.equal(webhooks.list()[0].Failure, "HTTP status 400");
  await webhooks.test("chat");
  assert.equal(webhooks.list()[0].Failure, undefined);
});

test("a test of a heartbeat URL is a GET request", async (t) => {
  const { webhooks, requests } = await withReceiver(t, (response) => response.end(), true);
  await webhooks.test("chat");
  assert.deepEqual(
    requests.map(({ request, body }) => [request.method, body]),
    [["GET", ""]],
  );
});

for (const [reason, respond] of Object.entries({
  "HTTP status 404": (response) => response.writeHead(404).end("no /canary here"),
  "HTTP status 302": (response) => response.writeHead(302, { location: "/elsewhere" }).end(),
  ECONNRESET: (response) => response.destroy(),
  "no response within 10s": (_response, clock) => clock.wakeAll(),
}))
  test(`a test fails with "${reason}", and no part of the URL or the response`, async (t) => {
    const { webhooks, requests } = await withReceiver(t, respond);
    const message = `webhook chat did not accept the test: ${reason}`;
    await assert.rejects(webhooks.test("chat"), { code: "WEBHOOK_FAILED", message });
    assert.equal(requests.length, 1);
  });

test("rejects a bad URL without quoting it, a second use of a name, and an eleventh webhook", async () => {
  const { webhooks } = openWebhooks();
  const add = (Name, Url = "https://localhost/") => webhooks.add({ Name, Url, Heartbeat: false });
  for (const url of [
    "",
    "canary",
    "localhost/canary",
    "file:///canary",
    "https://localhost/canary\u200b",
    "https://localhost/canary\nhttps://localhost/",
  ])
    await assert.rejects(
      add("chat", url),
      ({ code, message }) => code === "INVALID_REQUEST" && !message.includes("canary"),
    );
  for (let count = 0; count < 10; count++) await add(`chat${count}`);
  await assert.rejects(add("chat0"), { code: "WEBHOOK_EXISTS" });
  await assert.rejects(add("chat10"), { code: "INVALID_REQUEST" });
  await webhooks.remove("chat0");
  await assert.rejects(webhooks.remove("chat0"), { code: "WEBHOOK_NOT_FOUND" });
  assert.equal(webhooks.list().length, 9);
});
