import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { fakeService } from "../../api/fake-service.ts";
import { withServer } from "../../api/http-fixture.ts";
import { weftProgram } from "../weft-program.ts";
import { assertRejected, assertRestores, data, service, setUp } from "./backup-fixture.ts";

/** Runs a shell command on a pseudo-terminal and types one answer per passphrase prompt. */
async function atTerminal(command: string, answers: string[]) {
  const child = spawn("script", ["-qec", command, "/dev/null"]);
  let output = "";
  child.stdout.on("data", (chunk) => {
    output += chunk;
    if (/passphrase[^\n]*: $/i.test(output)) child.stdin.write(`${answers.shift()}\r`);
  });
  const [status] = await once(child, "close");
  return { status, output };
}

test("prompts twice for the backup passphrase without echoing it", async (t) => {
  const { file } = setUp(t);
  await withServer(fakeService(service).service, async ({ socketPath }) => {
    const command = `WEFT_HOST=${socketPath} ${weftProgram} cluster backup ${file}`;
    assert.match((await atTerminal(command, ["sésame", "typo"])).output, /do not match/);
    assert.deepEqual(await atTerminal(command, ["sésame", "sésame"]), {
      status: 0,
      output: "Passphrase: \r\nConfirm passphrase: \r\n",
    });
  });
  await atTerminal(`age -d -o ${file}.plain ${file}`, ["sésame"]);
  assert.deepEqual(readFileSync(`${file}.plain`), data);
});

test("--passphrase-file decrypts a backup encrypted with the age CLI", async (t) => {
  const { file, write } = setUp(t);
  await atTerminal(`age -p -o ${file} ${write("plain", data)}`, ["sesame", "sesame"]);
  await assertRejected(["cluster", "restore", file], /use --passphrase-file/);
  await assertRejected(
    ["cluster", "restore", "--passphrase-file", write("wrong", "x"), file],
    /incorrect passphrase/,
  );
  await assertRestores("--passphrase-file", write("right", "sesame\n"), file);
});
