// Writes a V8 code cache for each CommonJS bundle, valid for the current Node. See src/cli/code-cache.ts.
//  node scripts/write-code-caches.mjs DIR
// V8 compiles functions lazily, so everyday commands first run against a stub daemon. For a bundle that they don't
// use, the cache covers the code that runs while it loads.
import { once } from "node:events";
import { globSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { PassThrough, Readable } from "node:stream";
import { codeCachePath, loadBundle, requiredBundles } from "../src/cli/code-cache.ts";

const commands = ["ps", "service ls", "stack config shop", "stack deploy --dry-run shop"];
const composeFile = `
services:
  web:
    image: "web:\${TAG:-1}"
    command: serve --port 80
    ports: ["80:80"]
    environment: { MODE: production }
    labels: [tier=front]
    depends_on: [db]
    networks: [back]
    deploy: { replicas: 2, resources: { limits: { memory: 64M } } }
  db:
    image: db:1
    restart: always
    volumes: ["data:/data"]
    networks: [back]
    healthcheck: { test: [CMD, "true"], interval: 5s }
networks: { back: {} }
volumes:
  data: # a comment
`;
/** These load native modules, which only Linux is sure to have. */
const hostBundles = ["container-streams.cjs", "daemon.cjs", "input-guard.cjs", "kernel.cjs", "lab.cjs"];

await writeCodeCaches(resolve(process.argv[2]));

async function writeCodeCaches(dir) {
  using home = mkdtempDisposableSync(join(tmpdir(), "weft-build-"));
  writeFileSync(join(home.path, "compose.yaml"), composeFile);
  await using server = createServer((_request, response) => response.end("[]"));
  await once(server.listen(join(home.path, "socket")), "listening");

  const load = (name) => requiredBundles.getOrInsertComputed(join(dir, name), loadBundle);
  const warmUp = async (run, line) => {
    if ((await run(line.split(" "), environmentIn(home.path))) !== 0)
      throw new Error(`warm-up command failed: weft ${line}`);
  };
  for (const line of commands) await warmUp(load("program.cjs").exports.runCli, line);
  await warmUp(load("plugins.cjs").exports.runPlugin, "cni");

  const exclude = ["main.cjs", ...(process.platform === "linux" ? [] : hostBundles)];
  for (const name of globSync("*.cjs", { cwd: dir, exclude }))
    writeFileSync(codeCachePath(join(dir, name)), load(name).script.createCachedData());
}

function environmentIn(home) {
  return {
    env: { HOME: home, WEFT_BUILDER: "none", WEFT_HOST: join(home, "socket"), CNI_COMMAND: "STATUS" },
    cwd: () => home,
    stdin: Readable.from(['{"cniVersion":"1.1.0","name":"bridge"}']),
    stdout: new PassThrough().resume(),
    stderr: process.stderr,
    terminals: () => ({}),
    now: Date.now,
  };
}
