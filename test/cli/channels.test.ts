import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type ListenOptions, Server, type Socket } from "node:net";
import { PassThrough, type Writable } from "node:stream";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import type { UpgradeHandler } from "../../src/api/index.ts";
import { ForwardTarget } from "../../src/cli/foreground/forward-target.ts";
import { CliContext } from "../../src/cli/framework/context.ts";
import { runCli } from "../../src/cli/program.ts";
import { type ErrorCode, WeftError } from "../../src/core/index.ts";
import { sampleTask } from "../api/fake-service.ts";
import { until } from "../e2e/until.ts";
import { channelTo, FakeProcess, serverFor } from "../services/exec/fake-target.ts";
import { type CliTestOptions, weft } from "./cli-fixture.ts";

const throwing = (code: ErrorCode, message: string) => (): never => {
  throw new WeftError(code, message);
};
const noContainer = throwing("CONTAINER_NOT_FOUND", "no such sandbox");

/** Returns a fake process that echoes stdin and exits with `status`. */
function cat(status: number): FakeProcess {
  const fake = new FakeProcess();
  fake.input.on("data", (chunk) => fake.stdout.write(chunk)).on("end", () => fake.exit(status));
  return fake;
}

test("service exec runs a command in a task and returns the command's exit code", async () => {
  const service = { taskStream: async () => channelTo({ exec: async () => cat(3) }) };
  const options = { service, input: "in", isRoot: false };
  const outcome = await weft(["service", "exec", "-i", "web", "cat", "-n"], options);
  assert.deepEqual(outcome, { status: 3, stdout: "in", stderr: "", calls: [["taskStream", "web"]] });
  assert.equal((await weft(["service", "exec", "web", "cat"], options)).stdout, "");
  const rejected = await weft(["service", "exec", "web", "cat"], {
    service: { taskStream: throwing("NODE_UNREACHABLE", "silent") },
  });
  assert.deepEqual([rejected.status, rejected.stderr], [125, "weft: silent\n"]);
});

test("service exec requests stdin only with -i", async () => {
  const requested: boolean[] = [];
  const channel = channelTo({
    async exec({ OpenStdin }) {
      requested.push(OpenStdin);
      return cat(0);
    },
  });
  const options = { service: { taskStream: async () => channel }, input: "" };
  await weft(["service", "exec", "web", "cat"], options);
  await weft(["service", "exec", "-i", "web", "cat"], options);
  assert.deepEqual(requested, [false, true]);
});

test("service exec -t forwards terminal resizes and signals", async () => {
  const fake = new FakeProcess();
  let size = { columns: 100, rows: 30 };
  let stdout: Writable | undefined;
  const channel = channelTo({
    async exec(_request, terminal) {
      fake.resize(terminal ?? assert.fail());
      size = { columns: 120, rows: 40 };
      stdout?.emit("resize");
      process.emit("SIGTERM", "SIGTERM");
      void until("the resize and signal are delivered", () => fake.events.length === 3).then(() =>
        fake.exit(0),
      );
      return fake;
    },
  });
  await weft(["service", "exec", "-it", "web", "sh"], {
    service: { taskStream: async () => channel },
    terminal: { stdin: true, stdout: true },
    size: () => size,
    onStdout: (stream) => {
      stdout = stream;
    },
  });
  assert.deepEqual(fake.events, ["100x30", "120x40", "SIGTERM", "leave"]);
});

test("exec, run and attach stream over the API when the daemon is remote", async (t) => {
  t.mock.getter(CliContext.prototype, "isRemote", () => true);
  const starts: boolean[] = [];
  const channel = channelTo({
    exec: async () => cat(3),
    async attach({ Start }) {
      starts.push(Start);
      return new FakeProcess().exit(4);
    },
  });
  const options = { service: { containerStream: () => channel }, isRoot: false, input: "in" };
  const outcomes = [
    await weft(["exec", "-i", "db", "cat"], options),
    await weft(["run", "--rootfs", "/", "true"], options),
    await weft(["attach", "db"], options),
  ];
  assert.deepEqual(
    outcomes.map(({ status, stdout, stderr }) => `${status} ${stdout}${stderr}`),
    ["3 in", "4 weft: warning: slow\n", "4 "],
  );
  assert.deepEqual(starts, [true, false]);
});

for (const command of [["exec"], ["service", "exec"]])
  test(`${command.join(" ")} fails if the daemon dies, even if the process then exits with 0`, async () => {
    const fake = cat(0);
    const { peer, take } = channelTo({ exec: async () => fake });
    const dying: UpgradeHandler = {
      peer,
      take(connection) {
        fake.input.once("data", () => {
          connection.destroy();
          fake.exit(0);
        });
        return take(connection);
      },
    };
    const service = { containerStream: () => dying, taskStream: async () => dying };
    const { status, stderr } = await weft([...command, "-i", "db", "cat"], { service, input: "half" });
    assert.equal(status, 125);
    assert.match(stderr, /lost connection/);
  });

test("exec into a local container does not require root", async () => {
  const service = { containerStream: () => channelTo({ exec: async () => cat(3) }) };
  const { status, stdout } = await weft(["exec", "-i", "db", "cat"], { service, isRoot: false, input: "in" });
  assert.deepEqual([status, stdout], [3, "in"]);
});

test("exec and logs reach a task on another node when given a task name such as web.2", async () => {
  const service = {
    container: noContainer,
    logs: noContainer,
    taskStream: async () => channelTo({ exec: async () => cat(3) }),
  };
  assert.equal((await weft(["exec", "web.2", "cat"], { service })).status, 3);
  const { stdout, calls } = await weft(["logs", "-f", "-n", "5", "web.2"], { service });
  assert.deepEqual([stdout, calls.at(-1)], ["hello\n", ["serviceLogs", "web.2", { follow: true, tail: 5 }]]);
  assert.equal((await weft(["logs", "--until", "1000", "web.2"], { service })).stdout, "");
  const task = (id: string, Created: string) => ({ ...sampleTask, Name: `web.2.${id}`, Created });
  const tasks = async () => [task("old", "2026-01-01T00:00:00Z"), task("new", "2026-01-02T00:00:00Z")];
  assert.equal(
    (await weft(["logs", "web.2"], { service: { ...service, tasks } })).calls.at(-1)?.[1],
    "web.2.new",
  );
  assert.equal((await weft(["logs", "web"], { service })).stderr, "weft: no such sandbox\n");
  const worker = { ...service, serviceLogs: throwing("NOT_A_MANAGER", "a worker") };
  assert.equal((await weft(["logs", "web.2"], { service: worker })).stderr, "weft: no such sandbox\n");
});

/** Runs `weft port-forward` during `work`. `get` connects to the local port and reads until EOF. */
async function withForward(
  service: NonNullable<CliTestOptions["service"]>,
  work: (get: () => Promise<string>, port: number) => Promise<void>,
  operands = ["0:web:80"],
) {
  let stdout = { text: "" };
  const onStdout = (stream: Writable) => {
    stdout = stream as Writable & typeof stdout; // the fixture's Collector
  };
  const outcome = weft(["port-forward", ...operands], { service, onStdout });
  let failure: string | undefined;
  void outcome.then(({ stderr }) => {
    failure = stderr;
  });
  await until(
    "port-forward is listening",
    () => stdout.text !== "" || (failure !== undefined && assert.fail(failure)),
  );
  const port = Number(/127\.0\.0\.1:(\d+)/.exec(stdout.text)?.[1]);
  await work(() => text(connect(port, "127.0.0.1")), port).finally(() => process.emit("SIGINT", "SIGINT"));
  return outcome;
}

const replyingWith = (t: TestContext, words: string) => serverFor(t, (socket) => socket.resume().end(words));

test("port-forward switches to another replica only when the current replica stops", async (t) => {
  const steps = [
    await replyingWith(t, "one"),
    throwing("CONNECTION_FAILED", "it listens on no port"),
    throwing("TASK_NOT_RUNNING", "it has stopped"),
    await replyingWith(t, "two"),
  ];
  let opened = 0;
  const taskStream = async () =>
    channelTo({ connect: async () => (steps.shift() ?? assert.fail())() }, `task ${++opened}`);
  const { status, stdout, stderr } = await withForward({ taskStream }, async (get) => {
    assert.equal(await get(), "one");
    await assert.rejects(get(), { code: "ECONNRESET" });
    assert.equal(await get(), "two");
  });
  assert.match(stdout, /^Forwarding 127\.0\.0\.1:\d+.* to port 80 of task 1\nNow forwarding to task 2\n$/);
  assert.deepEqual([status, stderr], [0, "weft: cannot forward a connection: it listens on no port\n"]);
});

test("port-forward can target a standalone container", async (t) => {
  const connect = await replyingWith(t, "box");
  const service = {
    taskStream: throwing("NOT_IN_CLUSTER", "alone"),
    containerStream: () => channelTo({ connect }),
  };
  await withForward(service, async (get) => assert.equal(await get(), "box"));
});

for (const [code, message] of [
  ["SERVICE_NOT_FOUND", "no such service, task or container: web"],
  ["NOT_A_MANAGER", "no such container: web. Service and task lookup also failed: why"],
  ["NOT_IN_CLUSTER", "no such sandbox"],
  ["TASK_NOT_RUNNING", "why"],
] as const)
  test(`port-forward prints a helpful error for ${code}`, async () => {
    const service = { taskStream: throwing(code, "why"), containerStream: noContainer };
    const { status, stderr } = await weft(["port-forward", "0:web:80"], { service });
    assert.deepEqual([status, stderr], [1, `weft: ${message}\n`]);
  });

for (const [operand, message] of [
  ["web:80", /expected \[ADDRESS:\]LOCALPORT:TARGET:PORT/],
  ["1:web:0", /port must be between 1 and 65535/],
  ["1:web:65536", /port must be between 1 and 65535/],
  ["65536:web:80", /port must be between 1 and 65535/],
  ["53:web:53/udp", /only TCP/],
  ["host:1:web:80", /host is not an IP address/],
] as const)
  test(`port-forward rejects ${operand}`, async () => {
    const { status, stderr, calls } = await weft(["port-forward", "0:web:80", operand]);
    assert.deepEqual([status, calls], [2, []]);
    assert.match(stderr, message);
  });

for (const [one, other, overlap] of [
  ["80", "localhost:80", true],
  ["80", "127.0.0.1:80", true],
  ["80", "[0:0::1]:80", true],
  ["80", "0.0.0.0:80", true],
  ["80", "[::]:80", true],
  ["0.0.0.0:80", "192.0.2.1:80", true],
  ["[::0]:80", "[fe80::1%eth0]:80", true],
  ["80", "81", false],
  ["0", "0", false],
  ["80", "127.0.0.2:80", false],
  ["0.0.0.0:80", "[::]:80", false],
  ["[fe80::1%eth0]:80", "[fe80::1%eth1]:80", false],
] as const)
  test(`port-forward ${overlap ? "rejects" : "accepts"} local ports ${one} and ${other} together`, async () => {
    const service = { taskStream: throwing("NODE_UNREACHABLE", "the operands have passed") };
    const operands = [`${one}:web:80`, `${other}:db:80`];
    for (const words of [operands, operands.toReversed()]) {
      const { status, stderr } = await weft(["port-forward", ...words], { service });
      assert.match(
        stderr,
        overlap ? /local port 80 is specified more than once/ : /the operands have passed/,
      );
      assert.equal(status, overlap ? 2 : 1);
    }
  });

test("port-forward starts no forwards if any local port is in use", async (t) => {
  const server = createServer();
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const { port } = server.address() as AddressInfo; // TCP listener
  const { status, stdout, stderr } = await weft(["port-forward", "0:web:80", `127.0.0.1:${port}:web:81`]);
  assert.deepEqual([status, stdout], [1, ""]);
  assert.match(stderr, /cannot listen on 127.0.0.1 port \d+: address already in use/);
});

test("port-forward doesn't treat a short name as a container ID prefix", async () => {
  const service = { taskStream: throwing("SERVICE_NOT_FOUND", "none") };
  const { status, stderr } = await weft(["port-forward", "0:ab:80"], { service });
  assert.deepEqual([status, stderr], [1, "weft: no such service, task or container: ab\n"]);
});

test("port-forward keeps existing connections open when many other connections are reset", async (t) => {
  const echo = await serverFor(t, (socket) => socket.on("error", () => {}).pipe(socket));
  let channels = 0;
  const taskStream = async () => {
    channels++;
    return channelTo({ connect: echo });
  };
  const echoed = async (socket: Socket) => {
    socket.write("x");
    await once(socket, "data");
    return socket;
  };
  const { stdout } = await withForward({ taskStream }, async (_get, port) => {
    const open = () => echoed(connect(port, "127.0.0.1"));
    const bystander = await open();
    for (let round = 0; round < 11; round++)
      for (const socket of await Promise.all(Array.from({ length: 50 }, open))) socket.resetAndDestroy();
    (await open()).destroy();
    (await echoed(bystander)).destroy();
  });
  assert.deepEqual([channels, stdout.includes("now")], [2, false]);
});

test("port-forward still delivers the response after the client half-closes the connection", async (t) => {
  const server = await serverFor(t, (socket) => socket.resume().on("end", () => socket.write("late")));
  const service = { taskStream: async () => channelTo({ connect: server }) };
  const handlers = process.listenerCount("SIGINT");
  const close = t.mock.method(ForwardTarget.prototype, "close");
  const work = async (_get: unknown, port: number) => {
    const client = connect(port, "127.0.0.1")
      .on("error", () => {})
      .end(); // reset when weft exits
    assert.equal(String((await once(client, "data"))[0]), "late");
  };
  const { calls } = await withForward(service, work, ["0:web:80/tcp", "0:web:81"]);
  assert.equal(close.mock.callCount(), 1);
  assert.deepEqual([calls, process.listenerCount("SIGINT")], [[["taskStream", "web"]], handlers]);
});

test("port-forward listens on the same port on 127.0.0.1 and ::1 when IPv6 is available", async (t) => {
  const other = createServer();
  await once(other.listen(0, "127.0.0.1"), "listening");
  t.after(() => other.close());
  const taken = { host: "127.0.0.1", port: (other.address() as AddressInfo).port }; // TCP listener
  /** IPv4 stand-ins for the next IPv6 listen() calls, since the test machine may not have IPv6. */
  const standIns: ListenOptions[] = [];
  const attempts: ListenOptions[] = [];
  const { listen } = Server.prototype;
  t.mock.method(Server.prototype, "listen", function (this: Server, options: ListenOptions, ...rest: []) {
    if (!options.host?.includes(":")) return Reflect.apply(listen, this, [options, ...rest]);
    attempts.push(options);
    t.mock.method(this, "address", () => ({ address: options.host, family: "IPv6", port: options.port }));
    return Reflect.apply(listen, this, [standIns.shift() ?? { host: "127.0.0.1", port: 0 }]);
  });
  const service = { taskStream: async () => channelTo({}) };
  const printed = async (...operands: string[]) =>
    (await withForward(service, async () => {}, operands)).stdout;
  standIns.push(taken);
  assert.match(await printed("localhost:0:web:80"), /^Forwarding 127\.0\.0\.1:(\d+) and \[::1\]:\1 to/);
  assert.equal(attempts.length, 2);
  standIns.push(taken);
  const rejected = await weft(["port-forward", `${attempts[1]?.port}:web:80`], { service });
  assert.match(rejected.stderr, /on ::1 port \d+: address already in use/);
  standIns.push({ host: "192.0.2.1", port: 0 });
  assert.match(await printed(`${attempts[1]?.port}:web:80`), /^Forwarding 127\.0\.0\.1:\d+ to/);
  await printed("[::]:0:web:80");
  assert.deepEqual(attempts.at(-1), { host: "::", port: 0, ipv6Only: true });
});

test("exec doesn't pass on an EOF that follows Ctrl-C, which may have stopped the producer", async () => {
  const fake = new FakeProcess();
  const stdin = new PassThrough();
  const timeout = new AbortController();
  const exec = async () => {
    stdin.end("half");
    process.emit("SIGINT", "SIGINT");
    return fake;
  };
  const startTimeout = () => {
    setImmediate(() => timeout.abort());
    return timeout.signal;
  };
  fake.input.resume().once("end", () => fake.exit(0));
  const { status } = await weft(["service", "exec", "-i", "db", "psql"], {
    service: { taskStream: async () => channelTo({ exec }) },
    run: (argv, environment) => runCli(argv, { ...environment, stdin, timeout: startTimeout }),
  });
  assert.deepEqual([status, fake.input.writableEnded], [130, false]);
});
