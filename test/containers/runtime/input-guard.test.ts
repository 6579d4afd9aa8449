import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { Channel } from "../../../src/api/client/channel.ts";
import { identityOf, processState } from "../../../src/containers/runtime/index.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { until } from "../../e2e/until.ts";

const program = fileURLToPath(new URL("./guarding-program.ts", import.meta.url));
/** Commits at EOF. Like a command under `su`, it is in its own session, and it reads from a pipeline. */
const importer = `cat | setsid sh -c 'read line; echo $$; cat; touch $TMPDIR/committed'`;

/** Starts an import through a daemon, and waits until it has read some input. */
async function startImport(t: TestContext) {
  const dir = temporaryDir(t);
  const path = join(dir, "socket");
  const env = { ...process.env, TMPDIR: dir };
  const daemon = spawn(process.execPath, [program, path, importer], { env });
  t.after(() => daemon.kill("SIGKILL"));
  await once(daemon.stdout, "data");
  const channel = new Channel(
    connect(path).on("error", () => {}),
    "db",
  );
  t.after(() => channel.close());
  const command = channel.exec({ Program: { Args: ["import"] }, Size: { columns: 80, rows: 24 } });
  command.input.write("half\n");
  const { value } = await command.output()[Symbol.asyncIterator]().next();
  const reader = identityOf(Number(String(value.text)));
  const hasCommitted = async () => {
    await until("the import has exited", () => processState(reader).state !== "running");
    return existsSync(join(dir, "committed"));
  };
  return { daemon, channel, command, hasCommitted };
}

test("a process sees the real end of its piped input", async (t) => {
  const { command, hasCommitted } = await startImport(t);
  command.input.end();
  assert.equal(await hasCommitted(), true);
});

test("a daemon crash kills a process before it sees EOF", async (t) => {
  const { daemon, hasCommitted } = await startImport(t);
  daemon.kill("SIGKILL");
  assert.equal(await hasCommitted(), false);
});

test("a lost client kills a process before it sees EOF", async (t) => {
  const { channel, hasCommitted } = await startImport(t);
  channel.close();
  assert.equal(await hasCommitted(), false);
});
