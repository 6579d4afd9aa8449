// Writes the code caches of the command's bundles, for the Node that runs this script; see src/cli/code-cache.ts:
//   node scripts/write-code-caches.mjs FOLDER
// V8 compiles a function at its first call, so each bundle first runs a command against a server that stands for the daemon.
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { PassThrough, Readable } from "node:stream";
import { cacheOf, loadBundle } from "../dist/src/cli/code-cache.js";

/** A command of each bundle. It returns its exit status. */
const commands = {
  "program.cjs": ({ runCli }, environment) => runCli(["ps"], environment),
  "plugins.cjs": ({ runPlugin }, environment) => runPlugin(["cni"], environment),
};

await writeCodeCaches(resolve(process.argv[2]));

async function writeCodeCaches(folder) {
  const socketFolder = mkdtempSync(join(tmpdir(), "weft-build-"));
  const socket = join(socketFolder, "socket");
  const server = createServer((_request, answer) => answer.end("[]")).listen(socket);
  try {
    await once(server, "listening");
    for (const [name, run] of Object.entries(commands)) {
      const bundle = join(folder, name);
      const { exports, script } = loadBundle(bundle);
      if ((await run(exports, environmentFor(socket))) !== 0)
        throw new Error(`the command of ${name} has failed`);
      writeFileSync(cacheOf(bundle), script.createCachedData());
    }
  } finally {
    server.close();
    rmSync(socketFolder, { recursive: true });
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
