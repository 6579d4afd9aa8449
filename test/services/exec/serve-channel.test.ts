import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, performServerHandshake, type ServerHttp2Stream } from "node:http2";
import { createConnection, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { buffer, text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Channel } from "../../../src/api/client/channel.ts";
import { channelOptions } from "../../../src/api/index.ts";
import { type AttachedProcess, systemClock, systemRandom, WeftError } from "../../../src/core/index.ts";
import type { ChannelTarget } from "../../../src/services/exec/serve-channel.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { until } from "../../e2e/until.ts";
import { streamPair } from "../../support/stream-pair.ts";
import { channelTo, FakeProcess, serverFor } from "./fake-target.ts";

const Size = { columns: 80, rows: 24 };
const shell = { Program: { Args: ["sh"] }, Size };

function open(t: TestContext, target: Partial<ChannelTarget>) {
  const [conn, daemonSide] = streamPair();
  channelTo(target).take(daemonSide);
  const channel = new Channel(conn, "task web.1 on east");
  t.after(() => conn.destroy());
  return { channel, conn };
}

async function outputOf(process: AttachedProcess) {
  const output = { stdout: "", stderr: "" };
  for await (const { stream, text } of process.output()) output[stream] += Buffer.from(text).toString();
  return output;
}

test("exec forwards stdin, signals and resizes, and returns the output and exit code", async (t) => {
  const fake = new FakeProcess();
  const requested: unknown[] = [];
  const { channel } = open(t, {
    async exec({ Args, Env }, terminal) {
      requested.push(Args, Env, terminal);
      return fake;
    },
  });
  const process = channel.exec({ Program: { Args: ["sh"], Env: ["A=ü"], Tty: true }, Size });
  process.input.end("input");
  process.resize({ columns: 100, rows: 50 });
  process.kill("SIGINT");
  assert.equal(await text(fake.input), "input");
  await until("the resize and signal are delivered", () => fake.events.length === 2);
  fake.stdout.write("out");
  fake.stderr.write("err");
  fake.exit(3);
  assert.deepEqual(await outputOf(process), { stdout: "out", stderr: "err" });
  assert.equal(await process.exitStatus(), 3);
  assert.deepEqual(requested, [["sh"], ["A=ü"], Size]);
  assert.deepEqual(fake.events, ["100x50", "SIGINT", "leave"]);
});

test("delivers a stdin EOF sent before the process starts", async (t) => {
  const fake = new FakeProcess();
  const { channel } = open(t, {
    async exec(_request, terminal) {
      assert.equal(terminal, undefined);
      for (let i = 0; i < 20; i++) await nextTurn();
      return fake;
    },
  });
  channel.exec(shell).input.end();
  assert.equal(await text(fake.input), "");
});

test("a dropped client connection does not send EOF to the process's stdin", async (t) => {
  const fake = new FakeProcess();
  const { channel, conn } = open(t, { exec: async () => fake });
  const process = channel.exec(shell);
  process.input.write("half");
  await once(fake.input, "data");
  conn.destroy();
  const lost = { code: "RESPONSE_LOST", message: /lost connection to task web.1 on east/ };
  await assert.rejects(outputOf(process).then(process.exitStatus), lost);
  await until("the daemon detaches from the process", () => fake.events.includes("leave"));
  assert.equal(fake.input.writableEnded, false);
});

test("a client that closes its channel does not send EOF to the process's stdin", async (t) => {
  const path = join(temporaryDir(t), "socket"); // an in-memory stream would drop the client's last frames
  const fake = new FakeProcess();
  const server = createServer(channelTo({ exec: async () => fake }).take);
  t.after(() => server.close());
  await once(server.listen(path), "listening");
  const channel = new Channel(createConnection(path), "task web.1 on east");
  channel.exec(shell).input.write("half");
  await once(fake.input, "data");
  await nextTurn();
  channel.close();
  await until("the daemon detaches from the process", () => fake.events.includes("leave"));
  assert.equal(fake.input.writableEnded, false);
});

test("detaches immediately if the client disconnects before the process starts", async (t) => {
  const fake = new FakeProcess();
  const { channel, conn } = open(t, {
    async exec() {
      await once(conn.destroy(), "close");
      for (let i = 0; i < 20; i++) await nextTurn();
      return fake;
    },
  });
  channel.exec(shell);
  await until("the daemon detaches from the process", () => fake.events.includes("leave"));
});

test("applies backpressure to process output when the client stops reading", async (t) => {
  const fake = new FakeProcess();
  const process = open(t, { exec: async () => fake }).channel.exec(shell);
  for (let count = 0; count < 128; count++) fake.stdout.write(Buffer.alloc(65_536, "x"));
  for (let i = 0; i < 1000; i++) await nextTurn();
  assert.ok(fake.stdout.writableLength > 4_000_000, `only ${fake.stdout.writableLength} bytes are buffered`);
  fake.exit(0);
  assert.equal((await outputOf(process)).stdout.length, 128 * 65_536);
});

test("propagates daemon errors to the client with their codes", async (t) => {
  const { channel } = open(t, {
    attach: () => Promise.reject(new WeftError("COMMAND_NOT_FOUND", "no sh")),
    connect: (port) => Promise.reject(new WeftError("CONNECTION_FAILED", `not on ${port}`)),
  });
  const process = channel.attach({ Start: true, Size });
  assert.deepEqual(await outputOf(process), { stdout: "", stderr: "" });
  await assert.rejects(process.exitStatus(), { code: "COMMAND_NOT_FOUND", message: "no sh" });
  await assert.rejects(channel.connect(80), { code: "CONNECTION_FAILED", message: "not on 80" });
  for (const port of [0, 65_536, 1.5])
    await assert.rejects(channel.connect(port), { code: "ROUTE_NOT_FOUND" });
  await assert.rejects(channel.exec({ Program: { Args: [] }, Size }).exitStatus(), {
    code: "INVALID_REQUEST",
  });
  const huge = channel.exec({ Program: { Args: ["x".repeat(4_200_000)] }, Size });
  await assert.rejects(huge.exitStatus(), /control stream exceeds 4194304 bytes/);
});

test("doesn't block client writes after the process closes stdin", async (t) => {
  const fake = new FakeProcess();
  const { input } = open(t, { exec: async () => fake }).channel.exec(shell);
  input.write("x");
  await once(fake.input, "data");
  fake.input.destroy(new Error("EPIPE"));
  await once(input.end(Buffer.alloc(2 * channelOptions.settings.initialWindowSize)), "finish");
});

test("ignores a failed terminal resize but rejects an invalid size", async (t) => {
  const fake = new FakeProcess();
  fake.resize = () => assert.fail("the terminal has closed");
  const process = open(t, { exec: async () => fake }).channel.exec(shell);
  process.resize(Size);
  process.kill("SIGINT");
  process.resize({ columns: -1, rows: 0 });
  await assert.rejects(process.exitStatus(), { code: "INVALID_REQUEST" });
  assert.equal(fake.events[0], "SIGINT");
});

test("doesn't reuse stdio streams for a second exec", async (t) => {
  const [conn, daemonSide] = streamPair();
  channelTo({ exec: async () => new FakeProcess().exit(0) }).take(daemonSide);
  const session = connect("http://weft", { createConnection: () => conn });
  t.after(() => session.destroy());
  const post = (path: string) => session.request({ ":method": "POST", ":path": path });
  const exec = () => text(post("/exec").end(`${JSON.stringify(shell)}\n`));
  for (const path of ["/stdio", "/stderr"]) post(path).end().resume();
  assert.equal(await exec(), '{"StatusCode":0}');
  assert.match(await exec(), /must be opened first/);
});

test("forwards TCP data in both directions and supports half-close", async (t) => {
  const connect = await serverFor(t, async (socket) => {
    const chunks: Buffer[] = [];
    socket
      .on("data", (chunk: Buffer) => chunks.push(chunk))
      .on("end", () => socket.end(Buffer.concat(chunks)));
  });
  const { channel } = open(t, { connect });
  const sent = [Buffer.from(systemRandom.bytes(3_000_000)), Buffer.from("small"), Buffer.alloc(0)];
  const echoes = await Promise.all(sent.map(async (bytes) => buffer((await channel.connect(7)).end(bytes))));
  assert.ok(echoes.every((echo, at) => sent[at]?.equals(echo)));
});

test("propagates a reset in either direction as an error rather than EOF", async (t) => {
  const accepted: Socket[] = [];
  const { channel, conn } = open(t, {
    connect: await serverFor(t, (socket) => accepted.push(socket.resume())),
  });
  const first = await channel.connect(7);
  await channel.connect(7);
  await until("both connections are accepted", () => accepted.length === 2);
  accepted[0]?.resetAndDestroy();
  await assert.rejects(buffer(first));
  conn.destroy();
  assert.equal((await once(accepted[1] ?? assert.fail(), "error"))[0].code, "ECONNRESET");
});

test("closes a half-closed forwarded connection when the client disconnects", async (t) => {
  const connect = await serverFor(t, (socket) => socket.resume().on("end", () => socket.write("late")));
  const socket = await connect();
  t.after(() => socket.destroy());
  const { channel, conn } = open(t, { connect: async () => socket });
  await once((await channel.connect(7)).end(), "data");
  conn.destroy();
  await until("the daemon has closed its socket", () => socket.destroyed);
});

test("an exec client can still read and disconnect when its send buffer is full", async () => {
  const [conn, daemonSide] = streamPair();
  conn.write(Buffer.alloc(100_000));
  const channel = new Channel(conn, "the task");
  await until("the client's first write is queued", () => conn.writableLength > 100_000);
  // An empty SETTINGS frame, then frames of an unknown type (RFC 9113 §4.1).
  daemonSide.write(Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]));
  const frame = Buffer.concat([Buffer.from([0, 0x40, 0, 0xff, 0, 0, 0, 0, 0]), Buffer.alloc(0x4000)]);
  for (let count = 0; count < 64; count++) daemonSide.write(frame);
  await until("the client has read every frame", () => daemonSide.writableLength === 0);
  channel.close();
  assert.equal(conn.destroyed, true);
});

test("pings an idle connection every 15 seconds until it closes", async () => {
  const [conn, daemonSide] = streamPair();
  let pause: { readonly ms: number; readonly signal: AbortSignal | undefined } | undefined;
  const clock = {
    ...systemClock,
    sleep: (ms: number, signal?: AbortSignal) => {
      pause = { ms, signal };
      return systemClock.sleep(1, signal);
    },
  };
  channelTo({}, "", clock).take(daemonSide);
  const session = connect("http://weft", { createConnection: () => conn });
  await once(session, "ping");
  session.destroy();
  await once(daemonSide, "close");
  assert.deepEqual([pause?.ms, pause?.signal?.aborted], [15_000, true]);
});

for (const [what, respond, expected] of [
  [
    "an oversized response",
    (stream: ServerHttp2Stream) => stream.write(Buffer.alloc(70_000)),
    /invalid response from/,
  ],
  [
    "a malformed exit code",
    (stream: ServerHttp2Stream) => stream.end('{"StatusCode":"0"}'),
    /invalid response from/,
  ],
  ["no exit code", (stream: ServerHttp2Stream) => stream.end(), /lost connection/],
] as const)
  test(`fails if a malicious node sends ${what}`, async () => {
    const [conn, nodeSide] = streamPair();
    performServerHandshake(nodeSide).on("stream", (stream, headers) => {
      stream.on("error", () => {}).respond();
      if (headers[":path"] === "/exec") respond(stream);
    });
    const channel = new Channel(conn, "the task");
    await assert.rejects(channel.exec(shell).exitStatus(), expected);
    channel.close();
  });
