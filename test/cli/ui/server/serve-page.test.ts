import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import http from "node:http";
import { connect, Socket } from "node:net";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { promisify } from "node:util";
import { hostPortOf, listenOn } from "../../../../src/cli/foreground/local-server.ts";
import { type PageServer, servePage } from "../../../../src/cli/ui/server/serve-page.ts";
import { isFromSameUser } from "../../../../src/cli/ui/server/socket-owner.ts";
import { WeftError } from "../../../../src/core/index.ts";
import { type AllOperations, sampleTask } from "../../../api/fake-service.ts";
import { until } from "../../../e2e/until.ts";
import { daemonOf, openStream, sampleCluster } from "../sample-cluster.ts";
import { type TestDeps, withDeps } from "../test-deps.ts";

interface Fixture extends TestDeps, PageServer {
  readonly origin: string;
  /** `line` is the method and path, such as "GET /". */
  readonly send: (
    line: string,
    headers?: http.OutgoingHttpHeaders,
    body?: string,
  ) => Promise<http.IncomingMessage>;
}

function withPage(
  operations: Partial<AllOperations>,
  work: (fixture: Fixture) => Promise<void>,
): Promise<void> {
  return withDeps({ ...daemonOf(sampleCluster), ...operations }, async (parts) => {
    const page = servePage(parts);
    const server = http.createServer(page.listener);
    const origin = `http://${hostPortOf(await listenOn(server, "127.0.0.1", 0))}`;
    const send: Fixture["send"] = async (line, headers = {}, body = "") => {
      const [method, path] = line.split(" ");
      const [response] = await once(
        http.request(origin, { method, path, headers, agent: false }).end(body),
        "response",
      );
      return response.on("error", () => {}); // reset during teardown
    };
    await work({ ...parts, ...page, origin, send }).finally(() => server.close().closeAllConnections());
  });
}

const form = { From: "web", To: "db", Port: 80, Protocol: "tcp" };

test("rejects any request that has no token before it reaches the daemon", () =>
  withPage({}, async ({ send, path, origin, calls }) => {
    assert.match(path, /^\/[0-9a-f]{32}\/$/);
    for (const wrong of [
      "/",
      "//",
      `${path.slice(0, -2)}/`,
      `${path.slice(0, -1)}0/`,
      `/x${path}`,
      `${path}../x/`,
      "/:token/",
    ])
      for (const line of [
        "GET ~",
        "GET ~page.js",
        "GET ~snapshot",
        "GET ~failure-log?task=a",
        "GET ~matrix?network=app",
        "POST ~trace",
      ])
        assert.equal((await send(line.replace("~", wrong), { origin })).statusCode, 403, `${line} ${wrong}`);
    assert.deepEqual(calls, []);
  }));

test("rejects cross-origin requests other than page navigation, even with a valid token", () =>
  withPage({}, async ({ send, path, origin }) => {
    const link = { "sec-fetch-site": "cross-site", "sec-fetch-dest": "document" };
    for (const [headers, get, post] of [
      [{}, 200, 403],
      [{ origin, "sec-fetch-site": "same-origin" }, 200, 200],
      [{ host: "localhost:9", origin: "http://localhost:9" }, 200, 200],
      [{ host: "[::1]", origin: "http://[::1]" }, 200, 200],
      [{ ...link, origin }, 200, 403],
      [{ ...link, "sec-fetch-dest": "iframe" }, 403, 403],
      [{ origin, "sec-fetch-site": "same-site" }, 403, 403],
      [{ origin: "null" }, 403, 403],
      [{ origin: "http://127.0.0.1:1" }, 403, 403],
      ...["evil.example", "127.0.0.1.evil.example", "evil-localhost", "localhost.evil.example"].map(
        (host) => [{ host, origin: `http://${host}` }, 403, 403] as const,
      ),
    ] as const) {
      const responses = [
        await send(`GET ${path}matrix?network=app`, headers),
        await send(`POST ${path}trace`, headers, JSON.stringify(form)),
      ];
      assert.deepEqual(
        responses.map(({ statusCode }) => statusCode),
        [get, post],
        JSON.stringify(headers),
      );
    }
  }));

test("sets strict security headers on every response", () =>
  withPage({}, async ({ send, path }) => {
    for (const target of ["/", `${path}snapshot`, `${path}matrix?network=app`, `${path}nothing`]) {
      const { headers } = await send(`GET ${target}`);
      assert.equal(
        headers["content-security-policy"],
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
      );
      for (const name of ["cross-origin-opener-policy", "cross-origin-resource-policy", "referrer-policy"])
        assert.equal(headers[name], "same-origin");
      assert.deepEqual(
        [headers["x-content-type-options"], headers["cache-control"]],
        ["nosniff", "no-store"],
      );
    }
  }));

test("does not forward arbitrary API requests from the browser", () =>
  withPage({}, async ({ send, path, origin, calls }) => {
    const status = async (line: string, body?: string) =>
      (await send(line.replace(" ", ` ${path}`), { origin }, body)).statusCode;
    for (const line of [
      "GET v1/secrets",
      "POST v1/containers",
      "DELETE snapshot",
      "GET main.cjs",
      "GET ..%2fpage.js",
    ])
      assert.equal(await status(line), 404, line);
    for (const body of ["{", JSON.stringify({ ...form, Size: 65_000 })])
      assert.equal(await status("POST trace", body), 400);
    assert.equal(await status("POST trace", " ".repeat(5000)), 413);
    await status("GET matrix?network=../secrets%3F");
    await status("POST trace", JSON.stringify(form));
    assert.deepEqual(calls, [
      ["matrix", "../secrets?"],
      ["trace", { ...form, IPv6: false, Verbose: false }],
    ]);
  }));

test("replaces bidi control characters in daemon errors before forwarding them", () =>
  withPage(
    { trace: () => Promise.reject(new WeftError("CONTAINER_NOT_FOUND", "no \u202ebew")) },
    async ({ send, path, origin }) => {
      const response = await send(`POST ${path}trace`, { origin }, JSON.stringify(form));
      assert.deepEqual([response.statusCode, await text(response)], [502, "no \ufffdbew"]);
    },
  ));

test("the browser login URL works only once, and only for the OS user running weft ui", () =>
  withPage({}, async ({ send, path, ticketPath, origin }) => {
    await assert.rejects(
      promisify(execFile)("busybox", ["wget", "-Y", "off", "-qO-", origin + ticketPath], {
        uid: 65_534,
        cwd: "/",
      }),
      /403/,
    );
    assert.equal((await send(`GET ${ticketPath}`)).headers.location, path);
    assert.equal((await send(`GET ${ticketPath}`)).statusCode, 403);
  }));

test("streams a full snapshot of the network map followed by incremental updates", () => {
  let cluster = { ...sampleCluster(), flows: [] };
  const streams: AbortSignal[] = [];
  const events: AllOperations["events"] = ({ signal }) => {
    streams.push(signal);
    return openStream([], signal);
  };
  return withPage({ ...daemonOf(() => cluster), events }, async ({ send, path, clock }) => {
    let received = "";
    const response = (await send(`GET ${path}snapshot`)).setEncoding("utf8").on("data", (chunk) => {
      received += chunk;
    });
    for (const Name of ["node1", "turned\u202e", "node1"]) {
      const { length } = received;
      cluster = { ...cluster, info: { ...cluster.info, Name } };
      await clock.until(
        Name,
        () => streams.length > 0 && received.includes(`"host":"${Name.replace("\u202e", "\ufffd")}"`, length),
        5000,
      );
    }
    assert.equal(received.match(/"policies":/g)?.length, 1);
    response.destroy();
    await clock.until("the streams have ended", () => streams.every(({ aborted }) => aborted));
  });
});

test("allows at most four concurrent map update streams", () =>
  withPage({}, async ({ send, path, origin }) => {
    assert.equal((await send(`HEAD ${path}snapshot`, { origin })).statusCode, 400);
    const socket = connect(Number(new URL(origin).port), "127.0.0.1");
    socket.write(`GET ${path}snapshot HTTP/1.1\r\nHost: localhost\r\n\r\n`.repeat(4));
    await once(socket, "data");
    const status = async () => (await send(`GET ${path}snapshot`)).statusCode;
    for (const wanted of [200, 200, 200, 429]) assert.equal(await status(), wanted);
    socket.destroy();
    await until("a stream slot is free", async () => (await status()) === 200);
  }));

test("pipelined requests on one connection start only one map update stream", (context) =>
  withPage({}, async ({ path, origin, clock }) => {
    const sleep = context.mock.method(clock, "sleep");
    const socket = connect(Number(new URL(origin).port), "127.0.0.1");
    socket.write(`GET ${path}snapshot HTTP/1.1\r\nHost: localhost\r\n\r\n`.repeat(4));
    await once(socket, "data");
    socket.destroy();
    // Each watch sleeps 1500 ms before its first message, so count those sleeps.
    assert.equal(sleep.mock.calls.filter(({ arguments: [ms] }) => ms === 1500).length, 1);
  }));

test("replaces bidi control characters in daemon responses before forwarding them", () =>
  withPage(
    { matrix: async () => ({ Network: "app", Groups: [], Ports: [], Warnings: ["\u202ebew"] }) },
    async ({ send, path }) => {
      assert.match(await text(await send(`GET ${path}matrix?network=app`)), /"\ufffdbew"/);
    },
  ));

test("does not trust a connection whose Unix user cannot be determined", () => {
  assert.equal(isFromSameUser(new Socket()), false);
});

test("serves ten sanitized log lines of a failed task, and no other logs", () =>
  withPage(
    {
      clusterTasks: async () => [sampleTask, { ...sampleTask, Id: "crashed", State: "failed" }],
      async *serviceLogs() {
        for (let line = 0; line < 20; line++)
          yield { Task: "", Node: "", Time: "", Stream: "stderr", Text: "\t\u001b[31mfatal\u202e\r" };
      },
    },
    async ({ send, path }) => {
      const logOf = async (task: string) =>
        JSON.parse(await text(await send(`GET ${path}failure-log?task=${task}`)));
      assert.deepEqual(await logOf("crashed"), Array(10).fill("  fatal\ufffd"));
      for (const other of [sampleTask.Id, sampleTask.Service, ""]) assert.deepEqual(await logOf(other), []);
    },
  ));
