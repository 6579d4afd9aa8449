// Writes V8 code caches for the CLI and daemon bundles, valid for the current Node. See src/cli/code-cache.ts.
//  node scripts/write-code-caches.mjs DIR
// V8 compiles functions lazily, so each bundle is first warmed up against a stub daemon.
import { once } from "node:events";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { PassThrough, Readable } from "node:stream";
import { codeCachePath, loadBundle } from "../src/cli/code-cache.ts";

/** A warm-up command for each bundle. Each returns its exit code. */
const commands = {
  "program.cjs": ({ runCli }, environment) => runCli(["ps"], environment),
  "plugins.cjs": ({ runPlugin }, environment) => runPlugin(["cni"], environment),
  // Running the daemon requires root, so its cache covers only the code that runs while it loads.
  ...(process.platform === "linux" && { "daemon.cjs": () => 0 }),
};

await writeCodeCaches(resolve(process.argv[2]));

async function writeCodeCaches(dir) {
  using socketDir = mkdtempDisposableSync(join(tmpdir(), "weft-build-"));
  const socket = join(socketDir.path, "socket");
  await using server = createServer((_request, response) => response.end("[]")).listen(socket);
  await once(server, "listening");
  for (const [name, run] of Object.entries(commands)) {
    const bundle = join(dir, name);
    const { exports, script } = loadBundle(bundle);
    if ((await run(exports, environmentFor(socket))) !== 0)
      throw new Error(`warm-up command for ${name} failed`);
    writeFileSync(codeCachePath(bundle), script.createCachedData());
  }
}

function environmentFor(socket) {
  return {
    env: { WEFT_HOST: socket, CNI_COMMAND: "STATUS" },
    stdin: Readable.from(['{"cniVersion":"1.1.0","name":"bridge"}']),
    stdout: new PassThrough().resume(),
    stderr: process.stderr,
    now: Date.now,
  };
}
