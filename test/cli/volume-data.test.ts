import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { type TestContext, test } from "node:test";
import { gzipSync } from "node:zlib";
import { type Bytes, serveTransfer, type VolumeMoveProgress } from "../../src/api/index.ts";
import { WeftError } from "../../src/core/index.ts";
import { sampleWebService, toAsync } from "../api/fake-service.ts";
import { weft } from "./cli-fixture.ts";

const moved: VolumeMoveProgress = {
  State: "done",
  Message: "",
  Volumes: ["data"],
  Services: ["web"],
  From: "a",
  To: "b",
};

function serving(respond: (input: Bytes, connection: Duplex) => Bytes) {
  const take = (connection: Duplex) => void serveTransfer(connection, (input) => respond(input, connection));
  const open = async () => ({ peer: "", take });
  return { service: { exportVolume: open, importVolume: open } };
}

function tempFile(t: TestContext) {
  const dir = mkdtempSync(join(tmpdir(), "weft-volume-cli-"));
  t.after(() => rmSync(dir, { recursive: true }));
  return { dir, file: join(dir, "data.tar") };
}

test("volume export writes the archive to stdout", async () => {
  const archive = "x".repeat(200_000);
  const { stdout, stderr } = await weft(
    ["volume", "export", "data"],
    serving(() => [Buffer.from(archive)]),
  );
  assert.deepEqual([stdout, stderr], [archive, ""]);
});

for (const [cause, fail, message] of [
  ["tar fails", () => assert.fail("disk error"), /disk error/],
  ["the connection ends", (connection: Duplex) => connection.end(), /closed before the transfer finished/],
  ["a frame is invalid", (connection: Duplex) => connection.write("garbage"), /invalid frame/],
] as const)
  test(`volume export keeps the previous file if ${cause}`, async (t) => {
    const { dir, file } = tempFile(t);
    const link = tempFile(t).file;
    symlinkSync(file, link);
    const args = ["volume", "export", "data", "-o", link];
    await weft(
      args,
      serving(() => [Buffer.from("previous")]),
    );
    const failing = serving(function* (_, connection) {
      yield Buffer.from("partial");
      fail(connection);
    });
    assert.match((await weft(args, failing)).stderr, message);
    assert.deepEqual([readdirSync(dir), readFileSync(file, "utf8")], [["data.tar"], "previous"]);
  });

test("tar rejects what a failed volume export wrote to stdout", async (t) => {
  const { dir } = tempFile(t);
  writeFileSync(join(dir, "file"), "x".repeat(200_000));
  const failing = serving(function* () {
    yield execFileSync("tar", ["--format=posix", "-cC", dir, "."]);
    throw new WeftError("VOLUME_COPY_FAILED", "the files changed");
  });
  const { status, stdout, stderr } = await weft(["volume", "export", "data"], failing);
  assert.deepEqual([status, stderr], [1, "weft: the files changed\n"]);
  assert.equal(spawnSync("tar", ["-t"], { input: stdout }).status, 2);
});

test("volume import accepts plain and gzipped input, but not truncated gzip", async (t) => {
  const { file } = tempFile(t);
  const imported: string[] = [];
  const options = serving(async function* (input) {
    let text = "";
    for await (const chunk of input) text += chunk;
    imported.push(text);
    yield Buffer.from("node2");
  });
  await weft(["volume", "import", "data", "-"], { ...options, input: "plain" });
  writeFileSync(file, gzipSync("zipped"));
  const { status, stdout } = await weft(["volume", "import", "data", file], options);
  assert.deepEqual([status, stdout], [0, "Imported volume data on node2\n"]);
  writeFileSync(file, gzipSync("cut").subarray(0, -4));
  assert.match(
    (await weft(["volume", "import", "data", file], options)).stderr,
    /cannot import \S+data.tar: unexpected end of file/,
  );
  assert.deepEqual(imported, ["plain", "zipped"]);
});

for (const [State, status, message] of [
  ["done", 0, /weft volume rm --node a data logs/],
  ["failed", 1, /stays on a .*disk full/],
  ["canceled", 1, /was canceled.*stays on a/],
  ["moving", 1, /together.*lost connection.*weft volume move data b.*--cancel/s],
] as const)
  test(`volume move reports a move that was last seen ${State}`, async () => {
    async function* updates() {
      yield { State, Message: "disk full", Volumes: ["data", "logs"], Services: [], From: "a", To: "b" };
    }
    const result = await weft(["volume", "move", "data", "b"], {
      service: { moveVolume: async () => updates() },
    });
    assert.equal(result.status, status);
    assert.match(result.stdout + result.stderr, message);
  });

test("volume export -o /dev/stdout writes to stdout", async () => {
  const options = serving(() => [Buffer.from("archive")]);
  assert.equal((await weft(["volume", "export", "data", "-o", "/dev/stdout"], options)).stdout, "archive");
});

test("volume move explains how to go back if a service fails on the new node", async () => {
  const { status, stdout } = await weft(["volume", "move", "data", "b"], {
    service: {
      moveVolume: async () => toAsync([moved]),
      service: async () => ({ ...sampleWebService, Converged: false, Problems: ["exited with code 1"] }),
    },
  });
  assert.equal(status, 1);
  assert.match(stdout, /scale web=0\n.*volume release --to a data\n.*scale --detach web=[1-9]/);
  assert.doesNotMatch(stdout, /volume rm/);
});

test("volume move doesn't suggest going back if it only loses its connection after the move", async () => {
  const { status, stdout } = await weft(["volume", "move", "data", "b"], {
    service: {
      moveVolume: async () => toAsync([moved]),
      serviceProgress: () => {
        throw new WeftError("RESPONSE_LOST", "connection lost");
      },
    },
  });
  assert.deepEqual([status, stdout], [1, "Moved data to b\n"]);
});

test("volume move explains how to cancel when it is interrupted", async () => {
  async function* interrupt(signal: AbortSignal) {
    yield { ...moved, State: "moving" as const };
    process.emit("SIGINT");
    await once(signal, "abort");
  }
  const { status, stderr } = await weft(["volume", "move", "data", "b"], {
    service: { moveVolume: async (_name, _node, signal) => interrupt(signal) },
  });
  assert.equal(status, 130);
  assert.match(stderr, /continues in the background.*weft volume move --cancel/);
});

test("volume move --cancel takes an optional volume, but no node", async () => {
  for (const volume of [[], ["data"]]) {
    const { stdout, calls } = await weft(["volume", "move", "--cancel", ...volume]);
    assert.match(stdout, /^Canceled the move of data.* stay on node2/);
    assert.deepEqual(calls, [["cancelVolumeMove", volume[0]]]);
  }
  for (const args of [["--cancel", "data", "b"], ["data"], []]) {
    const { status, calls } = await weft(["volume", "move", ...args]);
    assert.deepEqual([status, calls], [2, []]);
  }
});
