import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { statSync } from "node:fs";
import { test } from "node:test";
import { promisify } from "node:util";
import { WeftClient } from "../../../../src/api/client/index.ts";
import { readOnlyViews } from "../../../../src/api/http/read-only/allowlist.ts";
import { routes } from "../../../../src/api/http/routes/index.ts";
import { privateText, WeftError } from "../../../../src/core/index.ts";
import { collectAll, sampleSummary } from "../../fake-service.ts";
import { connectTo, rawRequest } from "../../http-fixture.ts";
import { groupIds, withBothSockets } from "./read-only-fixture.ts";

test("refuses every route that has no view, before validating or running it", () =>
  withBothSockets({}, async ({ readOnlySocket, calls }) => {
    const upgrade = { Connection: "Upgrade", Upgrade: "weft-channel" };
    for (const { operation, method, path } of routes.filter((one) => !(one.operation in readOnlyViews)))
      for (const headers of [{}, upgrade]) {
        const target = `${path.replace(/\{\w+\}/, "web")}?unknown`;
        const { status, text } = await rawRequest(readOnlySocket, method, target, undefined, headers);
        assert.deepEqual([operation, status, JSON.parse(text).code], [operation, 403, "READ_ONLY"]);
      }
    assert.deepEqual(calls, []);
  }));

test("explains the refusal of a large request, and logs it if it is sensitive", () =>
  withBothSockets({}, async ({ client, log }) => {
    await assert.rejects(client.createSecret({ Name: "key", Data: "x".repeat(600_000) }), {
      code: "READ_ONLY",
      message: /you have read-only access/,
    });
    const audit = log.find(({ message }) => message === "sensitive request");
    assert.deepEqual([audit?.fields.operation, audit?.fields.outcome], ["createSecret", "READ_ONLY"]);
  }));

test("hides values in a list only on the read-only socket", () => {
  const container = {
    ...sampleSummary,
    Command: "app canary",
    Labels: { auth: "canary", "weft.stack": "shop" },
  };
  return withBothSockets({ containers: () => [container] }, async ({ client, fullSocket }) => {
    assert.deepEqual(await client.containers(), [
      { ...container, Command: "(hidden)", Labels: { auth: "(hidden)", "weft.stack": "shop" } },
    ]);
    assert.deepEqual(await new WeftClient({ socketPath: fullSocket }).containers(), [container]);
  });
});

test("hides values in each item of a stream", () => {
  async function* events() {
    const Attributes = { node: "east", labels: "canary", message: `failed: ${privateText("canary")}` };
    yield {
      Id: "1",
      Time: "",
      Type: "task",
      Action: "failed",
      Actor: { Id: "a", Name: "web.1", Attributes },
    };
  }
  return withBothSockets({ events }, async ({ client }) => {
    const [event] = await collectAll(client.events());
    assert.deepEqual(event.Actor.Attributes, {
      node: "east",
      labels: "(hidden)",
      message: "failed: (hidden)",
    });
  });
});

for (const [kind, error, code] of [
  [
    "an expected",
    new WeftError("NO_QUORUM", privateText("canary"), { details: { value: "canary" } }),
    "NO_QUORUM",
  ],
  ["an internal", new WeftError("INTERNAL", "canary"), "INTERNAL"],
  ["an unexpected", new SyntaxError("canary"), "INTERNAL"],
] as const)
  test(`${kind} error keeps its code, but quotes no value`, () => {
    const stream = { [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(error) }) };
    const failing = { services: () => Promise.reject(error), events: () => stream };
    return withBothSockets(failing, async ({ readOnlySocket }) => {
      for (const path of ["/v1/services", "/v1/events"]) {
        const { text } = await rawRequest(readOnlySocket, "GET", path);
        assert.equal(JSON.parse(text).code, code);
        assert.doesNotMatch(text, /canary/);
      }
    });
  });

test("read-only users cannot use up the connections of the others", () =>
  withBothSockets(
    {},
    async ({ client, fullSocket, readOnlySocket }) => {
      const idle = await connectTo(readOnlySocket);
      await assert.rejects(client.ping(), { code: "TOO_MANY_CONNECTIONS" });
      await new WeftClient({ socketPath: fullSocket }).ping();
      idle.destroy();
    },
    { limits: { connections: 1 } },
  ));

test("each socket is open only to its own group", () =>
  withBothSockets({}, async ({ fullSocket, readOnlySocket }) => {
    const access = [fullSocket, readOnlySocket]
      .map((path) => statSync(path))
      .map(({ uid, gid, mode }) => [uid, gid, mode & 0o777]);
    assert.deepEqual(access, [
      [0, groupIds.full, 0o660],
      [0, groupIds.readOnly, 0o660],
    ]);
  }));

for (const [member, groups, outcome] of [
  ["the read-only group", [groupIds.readOnly], "READ_ONLY"],
  ["both groups", [groupIds.readOnly, groupIds.full], "removed"],
  ["neither group", [], "DAEMON_FORBIDDEN"],
] as const)
  test(`a client finds the right socket for a member of ${member}`, () =>
    withBothSockets({}, async ({ fullSocket }) => {
      const client = new URL("../../../../src/api/client/index.ts", import.meta.url);
      const program = `
        import { WeftClient } from ${JSON.stringify(client.href)};
        process.setgroups(${JSON.stringify(groups)}); process.setgid(65534); process.setuid(65534);
        console.log(await new WeftClient({ socketPath: ${JSON.stringify(fullSocket)} }).removeSecret("key")
          .then(() => "removed", ({ code }) => code));`;
      const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);
      assert.equal(stdout.trim(), outcome);
    }));
