import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, existsSync, readFileSync } from "node:fs";
import net from "node:net";
import path from "node:path";
import { describe, it } from "node:test";
import { requestOf } from "../../../src/api/client/build-request.ts";
import { PlanningClient, WeftClient } from "../../../src/api/client/index.ts";
import { linesOf } from "../../../src/api/client/lines.ts";
import { WeftError } from "../../../src/core/index.ts";
import { builtFile } from "../../support/build.ts";
import { repositoryDir } from "../../support/fixture-file.ts";
import { collectAll, fakeService, toAsync } from "../fake-service.ts";
import { withDir, withServer } from "../http-fixture.ts";

describe("WeftClient when the daemon is unreachable", () => {
  it("reports the socket path and suggests running weft up", () =>
    withDir(async (dir) => {
      const socketPath = path.join(dir, "weft.sock");
      const message = `cannot reach the daemon at ${socketPath}. If it is not running, start it with \`weft up\``;
      const client = new WeftClient({ socketPath });
      await assert.rejects(client.version(), { code: "DAEMON_UNREACHABLE", message });
      await assert.rejects(client.removeNetwork("web"), { code: "DAEMON_UNREACHABLE", message });
      await assert.rejects(collectAll(client.events()), { code: "DAEMON_UNREACHABLE", message });
      await assert.rejects(new WeftClient({ socketPath: dir }).ping(), { code: "DAEMON_UNREACHABLE" });
    }));

  it("reports permission denied on the socket", () =>
    withServer(fakeService().service, async ({ socketPath }) => {
      chmodSync(path.dirname(socketPath), 0o755);
      const client = new URL("../../../src/api/client/index.ts", import.meta.url);
      const program = `
        import { WeftClient } from ${JSON.stringify(client.href)};
        process.setgid(65534); process.setuid(65534);
        await new WeftClient({ socketPath: ${JSON.stringify(socketPath)} }).ping()
          .then(() => console.log("reached"), ({ code, message }) => console.log(code + " " + message));`;
      const child = spawn(process.execPath, ["--input-type=module", "-e", program], {
        stdio: ["ignore", "pipe", "inherit"],
      });
      let output = "";
      for await (const chunk of child.stdout) output += chunk;
      const denied = `DAEMON_FORBIDDEN permission denied while connecting to the daemon at ${socketPath}.`;
      assert.ok(output.startsWith(`${denied} Run as root, or join the weft group`), output);
    }));
});

describe("WeftClient given a bad response", () => {
  const cases: readonly (readonly [what: string, response: string, code: string, message: string])[] = [
    [
      "closes without responding",
      "",
      "RESPONSE_LOST",
      "lost connection to the daemon at SOCKET before it responded. The request may or may not have taken effect",
    ],
    ["disconnects partway through the headers", "HTTP/1.1 200 OK\r\nCont", "RESPONSE_LOST", ""],
    [
      "disconnects partway through the body",
      "HTTP/1.1 200 OK\r\nContent-Length: 50\r\n\r\n{",
      "RESPONSE_LOST",
      "",
    ],
    [
      "disconnects partway through the body of an error",
      "HTTP/1.1 404 Not Found\r\nContent-Length: 50\r\n\r\n{",
      "RESPONSE_LOST",
      "",
    ],
    ["does not respond with HTTP", "SSH-2.0-OpenSSH_9\r\n", "RESPONSE_LOST", ""],
    [
      "does not respond with JSON",
      httpResponse(200, "<html>"),
      "INVALID_RESPONSE",
      "the daemon's response is not valid JSON",
    ],
    [
      "returns an error status with an HTML body",
      httpResponse(502, "<html>"),
      "INVALID_RESPONSE",
      "the daemon returned HTTP status 502 with no error message",
    ],
    [
      "returns a malformed error body",
      httpResponse(500, '{"message":7}'),
      "INVALID_RESPONSE",
      "the daemon returned HTTP status 500 with no error message",
    ],
    [
      "returns an unknown error code",
      httpResponse(400, '{"message":"no moon","code":"NO_MOON"}'),
      "INVALID_RESPONSE",
      "no moon",
    ],
    [
      "returns an Object.prototype key as the error code",
      httpResponse(400, '{"message":"no","code":"toString"}'),
      "INVALID_RESPONSE",
      "no",
    ],
  ];
  for (const [what, response, code, message] of cases)
    it(`throws ${code} when the daemon ${what}`, () =>
      withDir(async (dir) => {
        const socketPath = path.join(dir, "s");
        const server = net.createServer((socket) => {
          socket.on("error", () => {});
          socket.once("data", () => socket.end(response));
        });
        await once(server.listen(socketPath), "listening");
        try {
          await assert.rejects(new WeftClient({ socketPath }).version(), (error) => {
            assert.ok(error instanceof WeftError);
            assert.equal(error.code, code);
            if (message !== "") assert.equal(error.message, message.replace("SOCKET", socketPath));
            return true;
          });
        } finally {
          server.close();
        }
      }));
});

describe("WeftClient", () => {
  it("rejects empty, '.' and '..' names, which would change the URL path", async () => {
    const { service, calls } = fakeService();
    await withServer(service, async ({ client }) => {
      for (const reference of ["", ".", ".."])
        await assert.rejects(async () => client.removeNetwork(reference), {
          code: "INVALID_NAME",
          message: `invalid reference ${JSON.stringify(reference)}: must be a name, ID, or ID prefix`,
        });
      assert.deepEqual(calls, []);
    });
  });

  it("aborts all requests when the client's signal fires", async () => {
    const { service } = fakeService({ container: () => new Promise(() => {}) });
    await withServer(service, async ({ socketPath }) => {
      const signal = AbortSignal.timeout(20);
      const client = new WeftClient({ socketPath, signal });
      await assert.rejects(client.container("db"), { code: "ABORTED" });
      await assert.rejects(client.container("db"), { code: "ABORTED" });
    });
  });

  it("PlanningClient turns writes into dry runs", async () => {
    const plan = {
      Status: 201,
      Response: { Id: "4f", Warnings: [] },
      Steps: [{ Step: "create" as const, Object: "link weft0" }],
    };
    const { service, calls } = fakeService({ plan: async () => plan });
    await withServer(service, async ({ socketPath }) => {
      const client = new PlanningClient({ socketPath });
      assert.deepEqual(await client.createNetwork({ Name: "web" }), plan.Response);
      await client.stopContainer("db", { timeout: 0 });
      assert.deepEqual(client.steps, [...plan.Steps, ...plan.Steps]);
    });
    assert.deepEqual(calls, [
      ["plan", { Method: "POST", Path: "/v1/networks", Body: { Name: "web" } }],
      ["plan", { Method: "POST", Path: "/v1/containers/db/stop?timeout=0" }],
    ]);
  });

  it("PlanningClient passes reads and plan requests through, and throws dry-run errors", async () => {
    const plan = { Status: 404, Response: { code: "NETWORK_NOT_FOUND", message: "no web" }, Steps: [] };
    const removal = { Method: "DELETE", Path: "/v1/networks/web" } as const;
    const { service, calls } = fakeService({ plan: async () => plan });
    await withServer(service, async ({ socketPath }) => {
      const client = new PlanningClient({ socketPath });
      await client.container("db");
      assert.deepEqual(await client.plan(removal), plan);
      await assert.rejects(client.removeNetwork("web"), plan.Response);
    });
    assert.deepEqual(calls, [
      ["container", "db"],
      ["plan", removal],
      ["plan", removal],
    ]);
  });

  it("omits unset parameters from the query string", () => {
    const query = { all: false, since: undefined, filters: {} };
    assert.equal(requestOf("GET", "/v1/things", { query }).Path, "/v1/things");
  });

  it("is up to date with the route definitions", () => {
    execFileSync(process.execPath, [path.join(repositoryDir(), "scripts/write-client.mjs"), "--check"]);
  });

  it("imports only Node built-ins", () => {
    const loaded = new Set<string>();
    const outside = new Set<string>();
    const visit = (file: string) => {
      if (loaded.has(file)) return;
      loaded.add(file);
      assert.ok(existsSync(file), file);
      // The lookbehind skips route paths that end in "/import".
      for (const [, target = ""] of readFileSync(file, "utf8").matchAll(
        /(?<!\/)(?:from|import)\s*\(?\s*"([^"]+)"/g,
      ))
        if (target.startsWith(".")) visit(path.resolve(path.dirname(file), target));
        else outside.add(target);
    };
    visit(builtFile("bundle/client.js"));
    for (const name of outside) assert.match(name, /^node:/);
  });
});

describe("linesOf", () => {
  it("splits lines correctly at any chunk boundary", async () => {
    const bytes = Buffer.from('{"a":"ü"}\n\n\n{"b":"€😀"}\nlast');
    for (let size = 1; size <= bytes.length; size++) {
      const chunks = Array.from({ length: Math.ceil(bytes.length / size) }, (_, n) =>
        bytes.subarray(n * size, (n + 1) * size),
      );
      assert.deepEqual(await collectAll(linesOf(toAsync(chunks))), ['{"a":"ü"}', '{"b":"€😀"}', "last"]);
    }
  });
});

function httpResponse(status: number, body: string): string {
  return `HTTP/1.1 ${status} X\r\nContent-Type: application/json\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
}
