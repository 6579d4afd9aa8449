import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { json } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { ExecCreate } from "../../../src/api/index.ts";
import { guardInput } from "../../../src/containers/runtime/index.ts";
import { EngineApi } from "../../../src/engines/index.ts";
import { engineExec } from "../../../src/services/agent/engine-exec.ts";
import { collectAll } from "../../api/fake-service.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { until } from "../../e2e/until.ts";

const execConfig = ExecCreate.parse({ Args: ["sh"], Env: ["A=b"], User: "7" });
const frame = (stream: number, text: string) =>
  Buffer.from([stream, 0, 0, 0, 0, 0, 0, text.length, ...Buffer.from(text)]);

/** Starts a fake Docker API that reports `state` for every exec and passes its stream to `serve`. */
async function engineWith(t: TestContext, state: object, serve: (connection: Duplex) => void) {
  const posts = new Map<string, unknown>();
  const server = createServer(async (request, response) => {
    if (request.method === "POST") posts.set(request.url ?? "", await json(request).catch(() => undefined));
    response.end(JSON.stringify({ Id: "e1", ...state }));
  }).on("upgrade", (_request, connection) => {
    connection.write("HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n");
    t.after(() => connection.destroy());
    serve(connection);
  });
  const socket = join(temporaryDir(t), "docker.sock");
  await once(server.listen(socket), "listening");
  t.after(() => server.close().closeAllConnections());
  return { api: new EngineApi(socket), posts };
}

test("splits the output of a Docker exec into stdout and stderr", async (t) => {
  const { api, posts } = await engineWith(t, { Running: false, Pid: 0, ExitCode: 3 }, (connection) =>
    connection.resume().once("end", () => {
      const frames = Buffer.concat([frame(1, "out"), frame(2, "err")]);
      connection.write(frames.subarray(0, 13), () => connection.end(frames.subarray(13)));
    }),
  );
  const process = await engineExec(api, "c1", execConfig, undefined);
  process.input.end();
  const chunks = await collectAll(process.output());
  assert.deepEqual(
    chunks.map(({ stream, text }) => `${stream} ${text}`),
    ["stdout out", "stderr err"],
  );
  assert.equal(await process.exitStatus(), 3);
  assert.deepEqual(posts.get("/containers/c1/exec"), {
    ...{ Cmd: ["sh"], Env: ["A=b"], User: "7", WorkingDir: "", Privileged: false, Tty: false },
    ...{ AttachStdin: true, AttachStdout: true, AttachStderr: true },
  });
});

test("does not attach stdin to an exec process that gets no input", async (t) => {
  const { api, posts } = await engineWith(t, { Running: false, Pid: 0, ExitCode: 0 }, (connection) =>
    connection.end(),
  );
  const process = await engineExec(api, "c1", { ...execConfig, OpenStdin: false }, undefined);
  await process.close();
  assert.equal(await process.exitStatus(), 0);
  assert.deepEqual(posts.get("/containers/c1/exec"), {
    ...{ Cmd: ["sh"], Env: ["A=b"], User: "7", WorkingDir: "", Privileged: false, Tty: false },
    ...{ AttachStdin: false, AttachStdout: true, AttachStderr: true },
  });
});

test("loses no output when the process exits before reading all of stdin", async (t) => {
  const { api } = await engineWith(t, { Running: false, Pid: 0, ExitCode: 0 }, (connection) =>
    connection.once("readable", () => connection.write(frame(1, "last"), () => connection.destroy())),
  );
  const process = await engineExec(api, "c1", execConfig, undefined);
  process.input.write(Buffer.alloc(2_000_000));
  await once(process.input, "error");
  assert.deepEqual(
    (await collectAll(process.output())).map(({ text }) => String(text)),
    ["last"],
  );
});

test("forwards terminal resizes and signals to an interactive exec process", async (t) => {
  const script = "trap 'echo usr1' USR1; echo ready; while :; do sleep 0.02; done";
  const child = spawn("sh", ["-c", script], { detached: true });
  t.after(() => child.kill("SIGKILL"));
  await once(child.stdout, "data");
  const { api, posts } = await engineWith(
    t,
    { Running: true, Pid: child.pid, ExitCode: null },
    (connection) => child.stdout.pipe(connection),
  );
  const process = await engineExec(api, "c1", execConfig, { columns: 90, rows: 30 });
  await until("the initial terminal size is set", () => posts.has("/exec/e1/resize?h=30&w=90"));
  await process.resize({ columns: 100, rows: 50 });
  assert.ok(posts.has("/exec/e1/resize?h=50&w=100"));
  await process.kill("SIGUSR1");
  for await (const { text } of process.output()) if (String(text) === "usr1\n") break;
  await process.detach();
  assert.equal(child.signalCode, "SIGHUP");
});

test("guards the input of an exec process once the engine reports its PID", async (t) => {
  const child = spawn("cat", { detached: true });
  t.after(() => child.kill("SIGKILL"));
  const state = { Running: true, Pid: 0, ExitCode: null };
  const { api } = await engineWith(t, state, (connection) => {
    connection.pipe(child.stdin);
    child.stdout.on("data", (text) => connection.write(frame(1, String(text))));
  });
  const process = await engineExec(api, "c1", execConfig, undefined);
  const echo = process.output()[Symbol.asyncIterator]().next(); // reading starts before the guard does
  const guard = guardInput(process, process.pipedInput);
  state.Pid = child.pid ?? assert.fail();
  await guard.ready;
  process.input.write("half");
  assert.equal(String((await echo).value.text), "half");
  const exit = once(child, "exit");
  await guard.detach();
  state.Running = false;
  assert.deepEqual(await exit, [null, "SIGKILL"]);
});
