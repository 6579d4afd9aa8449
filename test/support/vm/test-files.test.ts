import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { repositoryDir } from "../fixture-file.ts";
import { divide, findTestFiles, kernelTests, neededFeatures, type TestFile, usesPeer } from "./test-files.ts";

test("reads the kernel features that a test file declares with needsKernel()", () => {
  const rows: readonly (readonly [string, readonly string[]])[] = [
    ["", []],
    ['needsKernel("802.1Q");', ["802.1Q"]],
    ['import x;\n\nneedsKernel("vxlan", "nftables NAT");\n\ntest();', ["vxlan", "nftables NAT"]],
    ['needsKernel(\n  "vxlan",\n  "ESP",\n);\n', ["vxlan", "ESP"]],
    ['needsKernel("vxlan");\nneedsKernel("ESP");', ["vxlan", "ESP"]],
  ];
  for (const [text, needs] of rows) assert.deepEqual(neededFeatures("a.test.ts", text), needs, text);
});

test("rejects malformed needsKernel calls and unknown features", () => {
  const rows: readonly (readonly [RegExp, string])[] = [
    [/a\.test\.ts: needsKernel\(…\) must start its own line/, '  needsKernel("vxlan");'],
    [/must start its own line/, 'needsKernel("vxlan"); needsKernel("ESP");'],
    [/requires unknown kernel feature "vlan"/, 'needsKernel("vlan");'],
    [/requires unknown kernel feature names/, "needsKernel(names);"],
  ];
  for (const [message, text] of rows) assert.throws(() => neededFeatures("a.test.ts", text), message);
});

test("runs a test file in the VM only if the host kernel lacks a required feature", () => {
  const file = (source: string, ...needs: TestFile["needs"]): TestFile => ({ source, compiled: "", needs });
  const files = [file("none"), file("here", "bridge"), file("there", "bridge", "vxlan"), file("esp", "ESP")];
  const names = (half: readonly TestFile[]) => half.map(({ source }) => source);
  const { host, guest } = divide(files, new Set(["vxlan", "ESP"]));
  assert.deepEqual(
    [names(host), names(guest)],
    [
      ["none", "here"],
      ["there", "esp"],
    ],
  );
  assert.deepEqual(names(divide(files, new Set()).host), names(files));
});

test("rejects an uncompiled test file instead of silently skipping it", () => {
  const root = mkdtempSync(path.join(tmpdir(), "weft-test-files-"));
  try {
    for (const dir of ["test/deep", "dist/test"]) mkdirSync(path.join(root, dir), { recursive: true });
    writeFileSync(path.join(root, "test/a.test.ts"), "");
    writeFileSync(path.join(root, "dist/test/a.test.js"), "");
    writeFileSync(path.join(root, "test/deep/b.test.ts"), "");
    const found = findTestFiles(root, ["a.test"]);
    assert.deepEqual(found, [{ source: "test/a.test.ts", compiled: "dist/test/a.test.js", needs: [] }]);
    assert.deepEqual(findTestFiles(root, ["test/a.test.ts"]), found);
    assert.throws(() => findTestFiles(root, []), /test\/deep\/b\.test\.ts is not compiled/);
    assert.deepEqual(findTestFiles(root, ["nothing"]), []);
  } finally {
    rmSync(root, { recursive: true });
  }
});

test("detects test files that create a network namespace, even through a helper", () => {
  const root = repositoryDir();
  const files = findTestFiles(root, []);
  const kernel = new Set(kernelTests(root, files).map(({ source }) => source));
  const some = [
    "e2e/nat.full",
    "linux/facts/linux-facts",
    "linux/facts/all-features",
    "containers/runtime/launcher",
    "linux/reconciler/rebuild",
  ];
  for (const name of some) assert.ok(kernel.has(`test/${name}.test.ts`), name);
  for (const name of ["core/mac", "network/ipam/ledger", "core/store/key", "support/vm/test-files"])
    assert.ok(!kernel.has(`test/${name}.test.ts`), name);
});

test("detects which test files need Docker binaries", () => {
  const root = repositoryDir();
  const needs = (word: string) => usesPeer(root, findTestFiles(root, [word]), "docker-releases.ts");
  assert.deepEqual([needs("cluster/docker/ipvlan"), needs("e2e/vlan-trunk")], [true, false]);
});
