import assert from "node:assert/strict";
import { test } from "node:test";
import type { Command } from "commander";
import type { Task } from "../../src/api/index.ts";
import { CliContext, processEnvironment } from "../../src/cli/framework/context.ts";
import { commandPath } from "../../src/cli/framework/weft-command.ts";
import { weftProgram } from "../../src/cli/program.ts";
import { type ErrorCode, WeftError } from "../../src/core/index.ts";
import { sampleTask, sampleWebService } from "../api/fake-service.ts";
import { weft } from "./cli-fixture.ts";

test("every ls and ps command supports --filter", () => {
  const all = (command: Command): Command[] => [command, ...command.commands.flatMap(all)];
  const missing = all(weftProgram(new CliContext(processEnvironment)))
    .filter((command) => ["ls", "ps", "services"].includes(command.name()))
    .filter(({ options }) => !options.some(({ long }) => long === "--filter"));
  assert.deepEqual(missing.map(commandPath), []);
});

for (const [line, filters] of [
  ["service ps -f node=east web db", { node: ["east"], service: ["web", "db"] }],
  ["node ps", { node: ["self"] }],
  ["node ps -f state=failed east west", { state: ["failed"], node: ["east", "west"] }],
  ["stack ps -f label=a shop", { label: ["weft.stack=shop", "a"] }],
] as const)
  test(`weft ${line} sends the expected task filters`, async () => {
    const { calls } = await weft(line.split(" "));
    assert.deepEqual(calls.find(([name]) => name === "clusterTasks")?.[1], filters);
  });

test("engine ls applies --filter on the client side", async () => {
  const names = async (filter: string) => {
    const { stdout, stderr } = await weft(["engine", "ls", "-f", "{{.Name}}", "--filter", filter]);
    return stdout + stderr;
  };
  assert.deepEqual(await Promise.all(["name=^dock", "name!=dock", "tested=yes", "tested=y"].map(names)), [
    "docker\n",
    "",
    "docker\n",
    "",
  ]);
  assert.match(await names("size=1"), /invalid filter "size": must be one of name, version/);
});

const at = (seconds: number) =>
  new Date(Date.parse("2026-11-21T19:07:06.123Z") + seconds * 1000).toISOString();

for (const [fields, text] of [
  [{ Changed: at(-9) }, "running for 9 seconds"],
  [{ Changed: at(0), State: "starting" }, "starting for less than a second"],
  [{ Changed: at(-70), State: "failed" }, "failed about a minute ago"],
  [{ Changed: at(-1), State: "pending", NotBefore: at(5) }, "restarts in 5 seconds"],
  [{ Changed: at(-9), State: "pending", NotBefore: at(-4) }, "pending for 9 seconds"],
] satisfies [Partial<Task>, string][])
  test(`formats task state as "${text}"`, async () => {
    const service = { clusterTasks: async () => [{ ...sampleTask, ...fields }] };
    const { stdout } = await weft(["node", "ps", "--format", "{{.CurrentState}}"], { service });
    assert.equal(stdout, `${text}\n`);
  });

test("--format exposes a task's image and ports when present", async () => {
  const Ports = [{ Published: 8080, Target: 80, Protocol: "tcp", Mode: "host" } as const];
  const service = {
    clusterTasks: async () => [{ ...sampleTask, Image: "nginx:1@sha256:1f", Ports }, sampleTask],
  };
  const { stdout } = await weft(["node", "ps", "--format", "{{.Image}}|{{.Ports}}"], { service });
  assert.equal(stdout, "nginx:1|8080->80/tcp\n|\n");
});

test("service ls shows networks and truncates the command unless --no-trunc is set", async () => {
  const { Spec } = sampleWebService;
  const Container = { ...Spec.Container, Command: { ...Spec.Container.Command, Args: ["x".repeat(40)] } };
  const service = { services: async () => [{ ...sampleWebService, Spec: { ...Spec, Container } }] };
  assert.match((await weft(["service", "ls"], { service })).stdout, / x{29}… +app /);
  assert.match((await weft(["service", "ls", "--no-trunc"], { service })).stdout, / x{40} +app /);
});

const fails = (code: ErrorCode) => (): never => {
  throw new WeftError(code, "use node1");
};
const noContainer = {
  container: fails("CONTAINER_NOT_FOUND"),
  network: fails("NETWORK_NOT_FOUND"),
  image: fails("IMAGE_NOT_FOUND"),
  volume: fails("VOLUME_NOT_FOUND"),
};
const onlyTasks = {
  ...noContainer,
  service: fails("SERVICE_NOT_FOUND"),
  node: fails("NODE_NOT_FOUND"),
  secret: fails("SECRET_NOT_FOUND"),
  config: fails("SECRET_NOT_FOUND"),
};

for (const [line, service, printed] of [
  ["-f {{.Spec.Name}} web", noContainer, /^web\n$/],
  ["-f {{.Spec.Name}} --type service web", {}, /^web\n$/],
  ["-f {{.Node}} web.1", onlyTasks, /^east\n$/],
  ["-f {{.Node}} web.2", onlyTasks, /no such object: web.2\n$/],
  [
    "web",
    { ...noContainer, service: fails("NOT_IN_CLUSTER") },
    /no such container, network, image or volume: web\n$/,
  ],
  [
    "web",
    { ...noContainer, service: fails("NOT_A_MANAGER") },
    /Looking up services, nodes and tasks requires a manager, .*use node1\n$/,
  ],
] as const)
  test(`weft inspect ${line} prints ${printed}`, async () => {
    const { stdout, stderr } = await weft(["inspect", ...line.split(" ")], { service });
    assert.match(stdout + stderr, printed);
  });

for (const [code, isPrinted] of [
  ["NO_QUORUM", true],
  ["NOT_A_MANAGER", false],
] as const)
  test(`cluster join ${isPrinted ? "warns" : "does not warn"} if reading the cluster status after joining fails with ${code}`, async () => {
    const service = { inspect: () => Promise.reject(new WeftError(code, "the reason")) };
    const { stdout, stderr } = await weft(["cluster", "join", "--token", "t", "192.0.2.1"], { service });
    assert.match(stdout, /joined the cluster as node/);
    assert.equal(stderr.includes("warning: the reason"), isPrinted);
  });
