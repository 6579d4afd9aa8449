import assert from "node:assert/strict";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { WeftError } from "../../src/core/index.ts";
import { fakeService } from "../api/fake-service.ts";
import { withServer } from "../api/http-fixture.ts";
import { until } from "../e2e/until.ts";
import { weft, weftAt } from "./cli-fixture.ts";
import { type RunningUi, startUi } from "./ui/running-ui.ts";
import { daemonOf, sampleCluster } from "./ui/sample-cluster.ts";

/** Runs the bundled `weft ui` with a fake xdg-open that writes its URL to the file `opened`. */
function withUi(
  options: readonly string[],
  env: NodeJS.ProcessEnv,
  work: (ui: RunningUi, opened: string) => Promise<void>,
): Promise<void> {
  return withServer(fakeService().service, async ({ socketPath }) => {
    const [PATH, opened] = [dirname(socketPath), join(dirname(socketPath), "opened")];
    writeFileSync(join(PATH, "xdg-open"), `#!/bin/sh\necho "$1" > ${opened}\n`, { mode: 0o755 });
    const ui = await startUi(["ui", ...options], { WEFT_HOST: socketPath, PATH, ...env });
    await work(ui, opened).finally(ui.stop);
  });
}

test("weft ui keeps the auth token off the browser's command line", () =>
  withUi([], { DISPLAY: ":0" }, async ({ url }, opened) => {
    await until("the browser has started", () => existsSync(opened) && readFileSync(opened).length > 0);
    const address = readFileSync(opened, "utf8").trim();
    assert.match(url, /^http:\/\/127\.0\.0\.1:/);
    assert.ok(!address.includes(url.slice(-33, -1)));
    assert.match(await (await fetch(address)).text(), /src="page.js"/);
    for (const [file, type] of [
      ["page.js", "text/javascript"],
      ["page.css", "text/css"],
      ["page.svg", "image/svg+xml"],
    ] as const) {
      const response = await fetch(url + file);
      assert.equal(response.headers.get("content-type"), `${type}; charset=utf-8`);
      assert.doesNotMatch(await response.text(), /(from|import) ?"node:/);
    }
  }));

for (const [env, warning] of [
  [{}, /no display.*ssh -L (\d+):127.0.0.1:\1/],
  [{ BROWSER: "missing" }, /missing failed to start/],
  [{ BROWSER: "/bin/false" }, /exited with code 1/],
] as const)
  test(`ui warns with ${warning} when it can't open a browser`, () =>
    withUi([], env, ({ errors }) => until("the warning is printed", () => warning.test(errors()), errors)));

test("weft ui reports an error when the --listen port is in use", () =>
  withUi(["--no-open", "--listen", "127.0.0.2:0"], {}, async ({ url, errors }) => {
    const { stderr } = await weft(["ui", "--listen", new URL(url).host]);
    assert.match(stderr, /cannot listen on 127.0.0.2 port \d+: address already in use/);
    assert.equal(errors(), "");
  }));

test("weft ui and weft graph exit 2 on invalid option values", async () => {
  const invalid = [
    ..."0.0.0.0:80 [::]:80 192.0.2.1:80 127.example.org:80 :80 127.0.0.1 65536"
      .split(" ")
      .map((address) => ["ui", "--listen", address]),
    ["graph", "--for", "3m"],
    ["graph", "--for", "soon"],
  ];
  for (const args of invalid) assert.equal((await weftAt("/not/there", args)).status, 2, args.join(" "));
});

test("ui and graph print only an error when the daemon is unreachable", async () => {
  for (const command of ["ui", "graph"]) {
    const { status, stdout, stderr } = await weftAt("/not/there", [command]);
    assert.deepEqual([status, stdout, stderr.includes("weft up")], [1, "", true]);
  }
});

test("weft graph prints the cluster topology as Graphviz DOT or Mermaid", async () => {
  const service = daemonOf(sampleCluster);
  const fail = () => Promise.reject(new WeftError("NODE_UNREACHABLE", "not now"));
  assert.match(
    (await weft(["graph", "--for", "0s"], { service })).stdout,
    /^digraph.*label="shop_back".*podman.*5432\/tcp denied/s,
  );
  const partial = await weft("graph --for 0s --format mermaid --by node".split(" "), {
    service: { ...service, pingNodes: fail },
  });
  assert.match(partial.stdout, /^flowchart LR\n {2}subgraph g0 \["node1"\]/);
  assert.equal(partial.stderr, "weft: warning: cannot load probes: not now\n");
  const failed = await weft(["graph", "--for", "0s"], { service: { ...service, nodes: fail } });
  assert.deepEqual([failed.status, failed.stdout, failed.stderr], [1, "", "weft: not now\n"]);
});
