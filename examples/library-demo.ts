// A demo of the library. On a throwaway host, it shows DNS service discovery,
// outbound NAT, a published port and network isolation.
// Run as root: node examples/library-demo.ts
import { fileURLToPath } from "node:url";
import { type Container, type ContainerInit, Controller, Launcher, type Network } from "../src/index.ts";
import { createDemoEnv } from "./demo/environment.ts";

const programs = fileURLToPath(new URL("./demo/", import.meta.url));
const program = (name: string) => `${programs}${name}.ts`;
/** Bind-mount the scripts, because containers can't see the repository if it is under /tmp. */
const mounts = [{ type: "bind", source: programs, target: programs, readOnly: true }] as const;

/** Runs a step and prints its description and duration. */
async function step<T>(what: string, work: () => T | Promise<T>): Promise<T> {
  const start = performance.now();
  const result = await work();
  console.log(`${(performance.now() - start).toFixed(1).padStart(8)} ms  ${what}`);
  return result;
}

function show(lines: string): void {
  for (const line of lines.trim().split("\n")) console.log(`${" ".repeat(13)}${line}`);
}

function expect(condition: boolean, what: string): void {
  if (!condition) throw new Error(`the demo failed: ${what}`);
}

const env = await step("create a temporary host and an external namespace", createDemoEnv);
const launcher = new Launcher({ root: env.root });
const servers: Container[] = [];
let controller: Controller | undefined;

type SandboxRef = ContainerInit["sandbox"];

/** Wraps a namespace that weft doesn't manage, so that containers can run in it. */
function unmanaged(name: string, key: string): SandboxRef {
  return { key, files: [], info: () => ({ containerId: name, hostname: name, domainName: "" }) };
}

async function serve(sandbox: SandboxRef, port: string, greeting: string): Promise<void> {
  const command = [process.execPath, program("web-server"), port, greeting];
  const server = await launcher.create({ sandbox, command, mounts });
  servers.push(server);
  const streams = launcher.attach(server.id);
  await server.start();
  // The server prints its first line once it is listening.
  for await (const _chunk of streams.output()) break;
}

async function fetchIn(sandbox: SandboxRef, timeoutMs: number, ...urls: readonly string[]): Promise<string> {
  const command = [process.execPath, program("fetch"), String(timeoutMs), ...urls];
  const client = await launcher.create({ sandbox, command, mounts });
  const streams = launcher.attach(client.id);
  await client.start();
  let text = "";
  for await (const chunk of streams.output()) text += String(chunk.text);
  await client.exited;
  await launcher.remove(client.id);
  show(text);
  return text;
}

function subnets(network: Network): string {
  return network
    .info()
    .pools.map(({ pool }) => pool)
    .join(", ");
}

try {
  const opened = await step("open a controller on the host", () =>
    // The throwaway host has no upstream DNS server.
    Controller.open({ root: env.root, hostNetns: env.host, resolvConf: `${env.root}/no-resolv.conf` }),
  );
  controller = opened;

  const front = await step("create network front, IPv4 and IPv6", () =>
    opened.createNetwork("bridge", "front", { ipv6: true }),
  );
  show(subnets(front));
  const back = await step("create network back", () => opened.createNetwork("bridge", "back"));
  show(subnets(back));

  const web = await step("create sandbox web on front, publishing port 80 on host port 8000", () =>
    opened.createSandbox("web", { hostname: "web", ports: ["8000:80"], endpoints: [{ network: front }] }),
  );
  const client = await step("create sandbox client on front", () =>
    opened.createSandbox("client", { endpoints: [{ network: front }] }),
  );
  const isolated = await step("create sandbox outsider on back", () =>
    opened.createSandbox("outsider", { endpoints: [{ network: back }] }),
  );

  await step("start a web server in web", () => serve(web, "80", "hello from web"));
  await step("start an external web server", () =>
    serve(unmanaged("outside", env.outside), "8080", "hello from outside"),
  );

  const byName = await step("client fetches http://web/ by name", () =>
    fetchIn(client, 2000, "http://web/", "http://web.front/"),
  );
  expect(byName.split("hello from web").length === 3, "the client cannot reach web by name");

  const outward = await step("client fetches from the external server through NAT", () =>
    fetchIn(client, 2000, "http://192.0.2.2:8080/", "http://[2001:db8::2]:8080/"),
  );
  expect(
    outward.includes("192.0.2.1") && outward.includes("2001:db8::1"),
    "the external server did not see the host's addresses",
  );

  const inward = await step("fetch from the published port, externally and from the host", async () => {
    const [outside, host] = [unmanaged("outside", env.outside), unmanaged("host", env.host)];
    return (
      (await fetchIn(outside, 2000, "http://192.0.2.1:8000/", "http://[2001:db8::1]:8000/")) +
      (await fetchIn(host, 2000, "http://127.0.0.1:8000/", "http://[::1]:8000/"))
    );
  });
  expect(inward.split("hello from web").length === 5, "web is unreachable through the published port");

  const { ipv4Address } = (await web.endpoints()[0]?.info()) ?? {};
  const webUrl = `http://${ipv4Address?.split("/")[0]}/`;
  const denied = await step(`outsider tries to reach web by name and by IP address (${webUrl})`, () =>
    fetchIn(isolated, 500, "http://web/", webUrl),
  );
  expect(
    !denied.includes("hello") && denied.split("failed").length === 3,
    "web is reachable from the other network",
  );

  await step("stop the servers", () =>
    Promise.all(
      servers.splice(0).map(async (server) => {
        await server.stop({ graceMs: 1000 });
        await launcher.remove(server.id);
      }),
    ),
  );
  await step("delete the sandboxes", async () => {
    for (const sandbox of [web, client, isolated]) await sandbox.delete();
  });
  await step("delete the networks", async () => {
    for (const network of [front, back]) await network.delete();
  });
  await step("wait for kernel cleanup to finish", () => opened.idle());
} finally {
  await Promise.all(servers.map((server) => launcher.remove(server.id)));
  await step("remove the temporary host", async () => {
    await controller?.purge();
    await launcher.close();
    env.tearDown();
  });
}
