import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, test } from "node:test";
import { findPlugin, type PluginDirs } from "../../../src/network/plugin-client/plugin-files.ts";

let root = "";
let dirs: PluginDirs;
beforeEach(() => {
  root = mkdtempSync(join(realpathSync(tmpdir()), "weft-plugins-"));
  dirs = { sockets: join(root, "run"), specs: [join(root, "etc"), join(root, "lib")] };
});
afterEach(() => rmSync(root, { recursive: true }));

function write(file: string, text = ""): void {
  mkdirSync(dirname(join(root, file)), { recursive: true });
  writeFileSync(join(root, file), text);
}

test("discovers plugin files in Docker's order of precedence", () => {
  const files = [
    ["lib/net.json", '{"Name": "net", "Addr": "tcp://127.0.0.1:6"}', { host: "127.0.0.1", port: 6 }],
    ["lib/net/net.spec", "tcp://127.0.0.1:5", { host: "127.0.0.1", port: 5 }],
    ["etc/net.json", '{"Addr": "unix:///x/4.sock", "TLSConfig": null}', { socketPath: "/x/4.sock" }],
    ["etc/net.spec", "unix:///x/3.sock\n", { socketPath: "/x/3.sock" }],
    ["run/net/net.sock", "", "run/net/net.sock"],
    ["run/net.sock", "", "run/net.sock"],
  ] as const;
  for (const [file, text, address] of files) {
    write(file, text);
    const expected = typeof address === "string" ? { socketPath: join(root, address) } : address;
    assert.deepEqual(findPlugin("net", dirs), expected, file);
  }
});

test("parses a bracketed IPv6 address", () => {
  write("etc/net.spec", "tcp://[::1]:8080");
  assert.deepEqual(findPlugin("net", dirs), { host: "::1", port: 8080 });
});

test("lists the searched paths when a plugin is not found", () => {
  write("secret.sock");
  for (const name of ["none", "../secret", "", "..", "vendor/net:latest"])
    assert.throws(() => findPlugin(name, dirs), {
      code: "DRIVER_NOT_FOUND",
      message: `no plugin found at ${root}/run/${name}.sock, ${root}/etc/${name}.spec or .json, ${root}/lib/${name}.spec or .json`,
    });
});

test("reports which plugin file has an invalid address", () => {
  const cases: readonly (readonly [file: string, text: string, why: RegExp])[] = [
    ["a.spec", "127.0.0.1:80", /expected unix:\/\/\/PATH or tcp:\/\/HOST:PORT, got "127\.0\.0\.1:80"$/],
    ["b.spec", "", /, got ""$/],
    ["c.spec", "tcp://host:99999", /, got "tcp:\/\/host:99999"$/],
    ["d.json", "{", /JSON/],
    ["e.json", "{}", /, got "undefined"$/],
    ["f.json", "null", /null/],
    ["g.json", '{"Addr": "tcp://h:1", "TLSConfig": {"CAFile": "/none"}}', /ENOENT.*\/none/],
  ];
  for (const [file, text, why] of cases) {
    write(`etc/${file}`, text);
    const isExpected = (error: Error) => {
      assert.ok(error.message.startsWith(`cannot read the plugin's address from ${root}/etc/${file}: `));
      assert.match(error.message, why);
      return "code" in error && error.code === "INVALID_CONFIG";
    };
    assert.throws(() => findPlugin(file.slice(0, 1), dirs), isExpected);
  }
});
