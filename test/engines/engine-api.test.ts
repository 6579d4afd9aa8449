import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { z } from "zod";
import { EngineApi } from "../../src/engines/index.ts";
import { temporaryDir } from "../core/store/temporary-dir.ts";

const path = "/containers/c1/json";
const Status = z.object({ message: z.string() });

/** Starts an engine that responds with each status in turn, and removes it from `statuses`. */
async function engineWith(t: TestContext, name: EngineApi["name"], statuses: number[]): Promise<EngineApi> {
  const server = createServer((_request, response) => {
    const status = statuses.shift() ?? 418;
    response.writeHead(status).end(JSON.stringify({ message: `status ${status}` }));
  });
  const socket = join(temporaryDir(t), "engine.sock");
  await once(server.listen(socket), "listening");
  t.after(() => server.close().closeAllConnections());
  return new EngineApi(socket, name);
}

for (const method of ["get", "find"] as const) {
  test(`${method} retries after an internal Podman error`, async (t) => {
    const api = await engineWith(t, "Podman", [500, 200]);
    assert.deepEqual(await api[method](path, Status), { message: "status 200" });
  });

  for (const [name, failures] of [
    ["Podman", [500, 500]],
    ["Podman", [409]],
    ["Docker", [500]],
  ] as const) {
    test(`${method} fails when ${name} responds with ${failures.join(" and ")}`, async (t) => {
      const api = await engineWith(t, name, [...failures, 200]);
      await assert.rejects(api[method](path, Status), {
        code: "ENGINE",
        message: `${name} rejected GET ${path}: status ${failures[0]}`,
      });
    });
  }
}

test("find returns undefined if the container is gone by the time of the retry", async (t) => {
  const api = await engineWith(t, "Podman", [500, 404]);
  assert.equal(await api.find(path, Status), undefined);
});

test("requests that change state are never retried", async (t) => {
  const api = await engineWith(t, "Podman", [500, 500, 200]);
  await assert.rejects(api.post("/containers/c1/start"), { code: "ENGINE" });
  await assert.rejects(api.delete("/containers/c1"), { code: "ENGINE" });
});
