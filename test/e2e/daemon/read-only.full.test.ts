// Puts a canary in every setting that can hold a credential, and makes tasks fail in ways that quote it. Then requests
// every route on the read-only socket of a real daemon.

import assert from "node:assert/strict";
import { mkdirSync, readdirSync, statSync, writeFileSync } from "node:fs";
import http from "node:http";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { readOnlyViews } from "../../../src/api/http/read-only/allowlist.ts";
import type { AnyRoute } from "../../../src/api/http/route.ts";
import { routes } from "../../../src/api/http/routes/index.ts";
import { readOnlySocketOf } from "../../../src/core/index.ts";
import { WeftProcess } from "../../cli/weft-program.ts";
import { busyboxLayer, imageOf } from "../../containers/images/crafted-image.ts";
import { FakeRegistry } from "../../containers/images/fake-registry.ts";
import { until } from "../until.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

/** Its length is a multiple of 3, so data that starts with it has a known prefix in base64. */
const canary = "canary";
const anyCanary = new RegExp(`.{0,80}(${canary}|${btoa(canary)}).{0,40}`, "i");

/** The object to request for each path parameter. */
const references = {
  container: "box",
  service: "shop_sick",
  stack: "shop",
  network: "shop_default",
  node: "self",
};
/** Query parameters that make a route return more. Each route gets those that it has. */
const parameters = { all: "true", since: "1h", until: "0s" };

function composeFile(image: string, version: number): string {
  const labels = { "traefik.http.middlewares.auth.basicauth.users": `${canary}-label` };
  const sleep = ["sh", "-c", "echo hello; httpd -p 80; sleep 999", `${canary}-argument-${version}`];
  const common = {
    image,
    stop_grace_period: "0s",
    environment: { PASSWORD: `${canary}-variable-${version}` },
  };
  const check = (command: string[]) => ({ test: ["CMD", ...command], interval: "100ms", retries: 1 });
  const restart_policy = { condition: "none" };
  const services = {
    web: { ...common, command: sleep, labels, deploy: { labels }, secrets: ["key"], configs: ["site"] },
    sick: {
      ...common,
      command: sleep,
      healthcheck: check(["sh", "-c", `echo $$PASSWORD ${canary}; exit 1`]),
    },
    unchecked: {
      ...common,
      command: sleep,
      healthcheck: check([`${canary}-check`]),
      deploy: { restart_policy },
    },
    missing: { ...common, entrypoint: [`app --password=${canary}`], deploy: { restart_policy } },
    unmounted: { ...common, command: sleep, volumes: ["share:/share"], deploy: { restart_policy } },
  };
  const driver_opts = { type: "none", o: `bind,password=${canary}`, device: `/${canary}-device` };
  return JSON.stringify({
    services: version === 1 ? { web: services.web } : services,
    networks: { default: { labels } },
    volumes: { share: { driver_opts, labels } },
    secrets: { key: { file: "data", labels } },
    configs: { site: { file: "data", labels } },
  });
}

/** A cluster needs an address to advertise. */
function addUplink({ netns }: TestDaemon): void {
  netns.exec("sh", "-c", "ip link add uplink up type veth; ip address add 192.0.2.1/24 dev uplink");
}

async function plantCanaries(daemon: TestDaemon, registry: FakeRegistry): Promise<void> {
  const { client, dir } = daemon;
  const inImage = {
    ExposedPorts: { "80/tcp": {} },
    Env: [`KEY=${canary}`],
    Cmd: ["echo", canary],
    Labels: { key: canary },
  };
  const image = registry.push("app:1", imageOf([busyboxLayer()], inImage));
  const run = async (...args: readonly string[]) =>
    new WeftProcess(daemon.socketPath, args, { cwd: dir, env: { HOME: dir } }).end(`${canary}-login`);
  registry.credentials = `ann:${canary}-login`;
  assert.equal((await run("login", "-u", "ann", "--password-stdin", registry.host)).status, 0);
  await daemon.ok("cluster", "init", "--advertise-addr", "192.0.2.1", "--wireguard=false");
  await daemon.ok(
    "webhook",
    "add",
    "--heartbeat",
    "beat",
    `http://${canary}:${canary}@127.0.0.1:1/${canary}`,
  );
  await daemon.ok("node", "update", "--label-add", `key=${canary}`, "self");
  await daemon.ok(
    "volume",
    "create",
    "--label",
    `key=${canary}`,
    "-o",
    "type=tmpfs",
    "-o",
    `device=${canary}`,
    "own",
  );

  const settings = ["-e", `KEY=${canary}`, "--label", `key=${canary}`, "--stop-timeout", "0"];
  const check = ["--health-cmd", "echo $KEY; exit 1", "--health-interval", "100ms", "--health-retries", "1"];
  const box = await run(
    "run",
    "-d",
    "--name",
    "box",
    ...settings,
    ...check,
    image,
    "sh",
    "-c",
    "echo hello; sleep 999",
    canary,
  );
  assert.equal(box.status, 0, box.stderr);

  // It runs once, and then its restarts fail with an error that names it.
  const script = join(dir, `bin/${canary}`);
  mkdirSync(dirname(script));
  writeFileSync(script, "#!/bin/sh\nrm $0\n", { mode: 0o755 });
  await daemon.ok(
    "run",
    "-d",
    "--restart",
    "always",
    "-v",
    `${dirname(script)}:/app`,
    image,
    `/app/${canary}`,
  );
  await until("a restart fails", async () =>
    JSON.stringify(await client.problems()).includes(`/app/${canary}`),
  );

  writeFileSync(join(dir, "data"), `${canary}-data`);
  for (const version of [1, 2]) {
    writeFileSync(join(dir, "compose.yaml"), composeFile(image, version));
    const { status, stderr } = await run(
      "stack",
      "deploy",
      "--with-registry-auth",
      "-c",
      "compose.yaml",
      "shop",
    );
    assert.equal(status, version === 1 ? 0 : 1, stderr);
  }
  const quoting = async () =>
    new Set(
      (await client.clusterTasks())
        .filter(({ Message }) => Message.includes(canary))
        .map(({ Service }) => Service),
    );
  await until("each failing service quotes the canary", async () => (await quoting()).size === 4);
}

/** Sends the request that returns the most for a route, and resolves with the whole response. */
async function request(socketPath: string, { method, path, query }: AnyRoute) {
  const known = Object.entries(parameters).filter(([name]) => name in (query?.shape ?? {}));
  const target = `${path.replace(/\{(\w+)\}/, (_, name) => references[name] ?? "any")}?${new URLSearchParams(known)}`;
  const response = await new Promise<http.IncomingMessage>((resolve, reject) =>
    http.request({ socketPath, method, path: target, agent: false }, resolve).on("error", reject).end(),
  );
  return { status: response.statusCode, text: Buffer.concat(await response.toArray()).toString() };
}

function assertMatchesSchema({ response }: AnyRoute, text: string): void {
  if (response.kind === "json") response.schema.parse(JSON.parse(text));
  if (response.kind === "list") response.item.array().parse(JSON.parse(text));
  if (response.kind === "lines")
    for (const line of text.split("\n").filter(Boolean)) response.item.parse(JSON.parse(line));
}

test("no route on the read-only socket reveals a canary", (t) =>
  withDaemon(
    async (daemon) => {
      const registry = await FakeRegistry.start(daemon.netns.path);
      await plantCanaries(daemon, registry).finally(() => registry.close());
      const socket = readOnlySocketOf(daemon.socketPath);
      const { Token } = await daemon.client.joinToken({ role: "manager", rotate: false });

      const redacted: string[] = [];
      for (const route of routes) {
        const { operation } = route;
        const { status, text } = await request(socket, route);
        assert.equal(status, operation in readOnlyViews ? 200 : 403, `${operation}: ${text}`);
        assert.equal(anyCanary.exec(text)?.[0], undefined, operation);
        assert.ok(!text.includes(Token), operation);
        if (status !== 200) continue;
        assertMatchesSchema(route, text);
        if (anyCanary.test((await request(daemon.socketPath, route)).text)) redacted.push(operation);
      }
      t.diagnostic(`root sees a canary in: ${redacted.join(" ")}`);
      for (const operation of [
        "events",
        "containers",
        "images",
        "volumes",
        "nodes",
        "services",
        "tasks",
        "stackHistory",
      ])
        assert.ok(redacted.includes(operation), `${operation} had nothing to hide`);

      for (const [command, expected] of [
        ["status", /shop_sick/],
        ["ps -a --all-nodes --no-trunc", /"\(hidden\)"/],
        ["logs box", /^hello$/m],
        ["images", /app/],
        ["volume ls --all-nodes", /own/],
        ["network ls", /shop_default/],
        ["node ls", /manager/],
        ["node ps", /shop_web/],
        ["secret ls", /shop_key/],
        ["config ls", /shop_site/],
        ["service ls", /shop_web/],
        ["service ps --no-trunc shop_missing", /command not found: \(hidden\)/],
        ["service inspect shop_web", /"Env": \[\s*"\(hidden\)"/],
        ["service logs shop_web", /hello/],
        ["stack ls", /shop/],
        ["stack ps shop", /shop_web/],
        ["stack services shop", /shop_web/],
        ["stack history shop", /failed/],
        ["stack logs shop", /hello/],
        ["events --since 1h --until 0s", /task failed/],
        ["graph --for 0s", /shop_web/],
      ] as const) {
        const { stdout, stderr } = await new WeftProcess(socket, command.split(" ")).end();
        assert.match(stdout, expected, `${command}: ${stdout}${stderr}`);
        assert.doesNotMatch(stderr, /read-only/, command);
        assert.doesNotMatch(stdout + stderr, anyCanary, command);
      }
    },
    { prepare: addUplink },
  ));

test("the read-only group owns its socket, and nothing else", () =>
  withDaemon(
    async (daemon) => {
      const config = join(daemon.dir, "weft.json");
      writeFileSync(config, JSON.stringify({ "read-only-group": "nogroup" }));
      await daemon.start("--config", config);
      const files = readdirSync(daemon.dir, { recursive: true, encoding: "utf8" });
      const owned = files.filter((file) => statSync(join(daemon.dir, file), { throwIfNoEntry: false })?.gid);
      assert.deepEqual(owned, ["run/read.sock"]);
    },
    { started: false },
  ));
