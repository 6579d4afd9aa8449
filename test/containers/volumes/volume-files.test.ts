import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import {
  appendFileSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { VolumeFiles } from "../../../src/containers/volumes/index.ts";

const { signal } = new AbortController();
const failure = { code: "VOLUME_COPY_FAILED" };
const changed = { ...failure, message: /files changed.*Stop the service.*dump/ };

function setUp(t: TestContext, script: string, parent = tmpdir()) {
  const dir = mkdtempSync(join(parent, "weft-volume-files-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const sh = (commands: string) => execFileSync("sh", ["-ec", commands], { cwd: dir });
  sh(`mkdir source; cd source; ${script}`);
  return {
    dir,
    sh,
    source: join(dir, "source"),
    copy: join(dir, "copy"),
    files: new VolumeFiles(join(dir, "run")),
  };
}

test("preserves owners, modes, links and holes", async (t) => {
  const { dir, sh, source, copy, files } = setUp(
    t,
    `mkdir sub; echo a > file; chown 70:71 file .; chmod 4750 file; chmod 700 .; ln file sub/hard
     ln -s /etc/passwd sub/soft; mkfifo pipe; mknod null c 1 3; truncate -s 4M sparse; touch -d 2001-01-01 . sub`,
  );
  await files.check(signal);
  await files.extract(copy, files.archive(source, signal), signal);
  const list = (name: string) => String(sh(`find ${name} -printf '%P %y %U:%G %m %n %l %T@\\n' | sort`));
  assert.equal(list("copy"), list("source"));
  assert.ok(statSync(join(copy, "sparse")).blocks < 100);
  await assert.rejects(files.publish(copy, source), { code: "ENOTEMPTY" });
  assert.deepEqual(readdirSync(join(dir, "run")), []);
});

test("skips holes instead of reading them", async (t) => {
  const { sh, source, copy, files } = setUp(t, "truncate -s 1T sparse; echo end >> sparse");
  await files.extract(copy, files.archive(source, signal), signal);
  assert.equal(statSync(join(copy, "sparse")).size, 2 ** 40 + 4);
  assert.equal(String(sh("tail -c 4 copy/sparse")), "end\n");
});

/** Archives a directory, and calls `act` when tar has read everything. */
async function archiveThen(files: VolumeFiles, dir: string, act: () => unknown) {
  let hasActed = false;
  for await (const chunk of files.archive(dir, signal)) {
    if (hasActed || !Buffer.from(chunk).subarray(-1024).equals(Buffer.alloc(1024))) continue;
    hasActed = true;
    await act();
  }
  assert.ok(hasActed);
}

test("fails if a file changes while it is read", async (t) => {
  const { source, files } = setUp(t, "head -c 16M /dev/urandom > file");
  await assert.rejects(async () => {
    for await (const _ of files.archive(source, signal)) appendFileSync(join(source, "file"), "x");
  }, changed);
});

for (const [change, command] of Object.entries({
  "overwritten with its size and time preserved":
    "touch -r file ../time; echo b 1<> file; touch -r ../time file",
  created: "touch new",
  renamed: "mv file other",
  deleted: "rm file",
}))
  test(`fails if a file is ${change} after tar has passed it`, async (t) => {
    const { sh, source, files } = setUp(t, "mkdir sub; echo a > sub/file");
    await assert.rejects(
      archiveThen(files, source, () => sh(`cd source/sub; ${command}`)),
      changed,
    );
  });

/** Maps a file, and increments its first byte for each line of input. */
const mappedWriter = `
import mmap, sys
file = open("file", "r+b")
pages = mmap.mmap(file.fileno(), 0)
for line in sys.stdin:
    pages[0] += 1
    print(flush=True)`;

for (const parent of ["/var/tmp", "/dev/shm"])
  test(`fails after a write through mmap in ${parent}, but not if the file is only mapped and read`, async (t) => {
    const { sh, source, files } = setUp(t, "echo a > file", parent);
    const writer = spawn("python3", ["-c", mappedWriter], { cwd: source });
    t.after(() => writer.kill());
    const write = () => {
      writer.stdin.write("\n");
      return once(writer.stdout, "data");
    };
    await write(); // further writes to the dirty page don't reach the kernel
    await assert.rejects(archiveThen(files, source, write), changed);
    await archiveThen(files, source, () => sh("cat source/file; ls source"));
  });

test("preserves extended attributes, and fails if one can't be set", async (t) => {
  const { sh, copy, files } = setUp(t, "touch file");
  const withAttribute = (name: string) => [
    sh(`tar -cC source --format=posix --pax-option=SCHILY.xattr.${name}:=blue file`),
  ];
  await files.extract(copy, withAttribute("trusted.color"), signal);
  assert.ok((await buffer(files.archive(copy, signal))).includes("trusted.color=blue"));
  await assert.rejects(files.extract(`${copy}2`, withAttribute("unknown.color"), signal), failure);
});

test("rejects truncated and invalid archives", async (t) => {
  const { sh, copy, files } = setUp(t, "echo a > a; head -c 8192 /dev/zero > b");
  const archive = sh("tar -cC source a b");
  for (const length of [0, 1024, 4096])
    await assert.rejects(files.extract(copy + length, [archive.subarray(0, length)], signal), failure);
  await assert.rejects(files.extract(copy, Array(100).fill(Buffer.alloc(65_536, "x")), signal), failure);
  await assert.rejects(buffer(files.archive(`${copy}-missing`, signal)), { code: "ENOENT" });
});

test("keeps a hostile archive inside its directory", async (t) => {
  const { dir, sh, copy, files } = setUp(
    t,
    'echo secret > ../victim; echo evil > a; ln a b; ln -s "$PWD/.." up',
  );
  const attacks = ["'s,^a,../victim,' a", "'s,^a,up/victim,' up a", `'s,^a,${dir}/victim,RS' a b`];
  for (const [at, attack] of attacks.entries()) {
    await assert.rejects(
      files.extract(copy + at, [sh(`tar -PcC source --transform ${attack}`)], signal),
      failure,
    );
    assert.equal(readFileSync(join(dir, "victim"), "utf8"), "secret\n");
    assert.ok(!existsSync(join(copy + at, "b")));
  }
});

test("stops tar when the reader leaves early", async (t) => {
  const { dir, source, files } = setUp(t, "head -c 4M /dev/urandom > file");
  for await (const _ of files.archive(source, signal)) break;
  assert.deepEqual(readdirSync(join(dir, "run")), []);
});

test("measures disk usage without counting holes or hard links", async (t) => {
  const { source, files } = setUp(t, "head -c 1M /dev/urandom > file; ln file link; truncate -s 1G sparse");
  assert.equal(Math.round((await files.usedBytes(source, signal)) / 2 ** 20), 1);
  await assert.rejects(files.usedBytes(`${source}-missing`, signal));
});
