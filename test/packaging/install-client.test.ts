// Runs install.sh --client on releases that contain a fake CLI. client.full.test.ts uses the real one.

import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer as createHttpServer, type RequestListener } from "node:http";
import { createServer as createHttpsServer } from "node:https";
import type { Server } from "node:net";
import path from "node:path";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { z } from "zod";
import { withDir } from "../api/http-fixture.ts";
import { readFixture, repositoryDir } from "../support/fixture-file.ts";

/** Runs shell commands on a fake laptop whose files are in `dir`, and returns their output. */
async function runIn(dir: string, commands: string): Promise<string> {
  const { stdout } = await promisify(execFile)(
    "sh",
    ["-ec", `${readFixture("installer-laptop.sh")}\n${commands}`],
    { cwd: dir, env: { PATH: "/usr/bin:/bin", INSTALLER: path.join(repositoryDir(), "install.sh") } },
  );
  return stdout;
}

async function onLaptop(commands: string): Promise<string> {
  let output = "";
  await withDir(async (dir) => {
    output = await runIn(dir, commands);
  });
  return output;
}

test("install.sh --client installs the CLI with the native Node, and keeps both packages", async () => {
  const output = await onLaptop(`CPU=aarch64 run --from 2.0.0; weft 'a b'; cd "$HOME/.local/lib/weft"
    ls . packages`);
  assert.match(output, /^Installed the weft 2\.0\.0 CLI as .*\nexit 0\n2\.0\.0 on arm64 Node: a b\n/m);
  assert.match(
    output,
    /^\.:\nclient-only\ndist\nnode\npackages\n\npackages:\nSHA256SUMS\n\S+amd64\S+\n\S+arm64\S+\n$/m,
  );
});

test("install.sh --client on macOS uses shasum and the user's Node", async () => {
  const onMac = (setup: string) =>
    onLaptop(`export SYSTEM=Darwin CPU=arm64; rm bin/sha256sum; tools shasum; ${setup}
      run --from 2.0.0; weft ps || true`);
  assert.match(
    await onMac("fake_node user 26.10.0 > bin/node; chmod +x bin/node"),
    /2\.0\.0 on user Node: ps\n$/,
  );
  assert.match(await onMac("true"), /CLI requires Node\.js [\d.]+ or later\. .*\nexit 1\n/);
});

test("install.sh --client upgrades and uninstalls, and leaves nothing behind", async () => {
  const output = await onLaptop(`run --from 2.0.0; release 3.0.0; cp "$INSTALLER" 3.0.0
    PATH=$path /bin/sh 3.0.0/install.sh --client; weft; ls "$HOME"/.local/lib/*/packages
    run --uninstall; find "$HOME" ! -type d`);
  assert.match(output, /^3\.0\.0 on amd64 Node: \nSHA256SUMS\n(weft-3\S+\n){2}Removed .*\nexit 0\n$/m);
});

for (const [setup, message] of [
  ["echo >> 3.0.0/weft-3.0.0-linux-arm64.tar.gz", /Checksum mismatch for weft-3\.0\.0-linux-arm64/],
  ["rm 3.0.0/*.tar.gz", /has no weft-VERSION-linux-ARCH\.tar\.gz/],
  ["export BROKEN=3.0.0", /The CLI does not run/],
  [
    "fake_node() { echo exit 127; }; release 3.0.0; echo 'echo libatomic.so.1 not found' > bin/ldd; chmod +x bin/ldd",
    /The weft CLI requires libatomic/,
  ],
] as const)
  test(`install.sh --client keeps the previous CLI after the error: ${message.source}`, async () => {
    const output = await onLaptop(`run --from 2.0.0; release 3.0.0; ${setup}
      run --from 3.0.0; weft; ls "$HOME/.local/lib"`);
    assert.match(output, message);
    assert.match(output, /exit 1\n2\.0\.0 on amd64 Node: \nweft\n$/);
  });

test("install.sh --client neither replaces nor removes another weft", async () => {
  const output = await onLaptop(`mkdir -p "$HOME/.local/bin"; echo mine > "$HOME/.local/bin/weft"
    run --from 2.0.0; run --uninstall; cat "$HOME/.local/bin/weft"`);
  assert.match(output, /^(.*was not created by install\.sh.*\nexit 1\n){2}mine\n$/);
});

test("install.sh --client says which servers it cannot add", async () =>
  assert.match(
    await onLaptop("rm 2.0.0/*arm64*; run --from 2.0.0"),
    /needs --package for arm64 servers\nexit 0\n$/,
  ));

test("install.sh --client gets the CLI onto the PATH", async () => {
  const output = await onLaptop(`path=$PWD/bin; run --from 2.0.0 | tee printed
    eval "$(grep export printed)"; env weft
    GITHUB_PATH=$PWD/github run --from 2.0.0 | grep PATH || cat github`);
  assert.match(output, /bin is not on your PATH.*exit 0\n2\.0\.0 on amd64 Node: \n[^\n]+\/\.local\/bin\n$/s);
});

test("install.sh --client builds tarballs for every architecture in a clone", async () => {
  const output = await onLaptop(`mkdir packaging dist; cp "$INSTALLER" .
    echo 'echo "build $*"; cp -R 2.0.0 dist/install' > packaging/build.mjs
    fake_node user 26.10.0 > bin/node; echo '#!/bin/sh' > bin/npm; chmod +x bin/node bin/npm
    PATH=$path /bin/sh install.sh --client`);
  assert.match(output, /^build --fast --output dist\/install --format tar\n.*^Installed the weft 2\.0\.0/ms);
});

/** Returns the server's port. */
async function listen(t: TestContext, server: Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  return z.object({ port: z.number() }).parse(server.address()).port;
}

for (const downloader of ["curl", "wget"])
  test(`install.sh with ${downloader} follows a redirect to HTTP only with --allow-http`, (t) =>
    withDir(async (dir) => {
      const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert";
      const names = "-subj /CN=test -addext subjectAltName=IP:127.0.0.1";
      execFileSync("openssl", `${request} ${names}`.split(" "), { cwd: dir, stdio: "pipe" });
      const read = (file: string) => readFileSync(path.join(dir, file));
      // /SCHEME/FILE redirects to /FILE on that scheme's server.
      const serve: RequestListener = ({ url = "" }, response) => {
        const [, scheme, file] = url.split("/");
        if (scheme !== "http" && scheme !== "https") response.end(read(`2.0.0${url}`));
        else response.writeHead(302, { location: `${origins[scheme]}/${file}` }).end();
      };
      const secure = createHttpsServer({ key: read("key"), cert: read("cert") }, serve);
      const origins = {
        http: `http://127.0.0.1:${await listen(t, createHttpServer(serve))}`,
        https: `https://127.0.0.1:${await listen(t, secure)}`,
      };
      const output = await runIn(
        dir,
        `tools ${downloader}; export CURL_CA_BUNDLE=$PWD/cert; echo "ca_certificate=$PWD/cert" > "$HOME/.wgetrc"
        run --from ${origins.https}/http
        run --from ${origins.https}/https
        run --from ${origins.https}/http --allow-http`,
      );
      assert.deepEqual(output.match(/^exit \d/gm), ["exit 1", "exit 0", "exit 0"], output);
    }));
