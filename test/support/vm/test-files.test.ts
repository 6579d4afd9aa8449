import assert from "node:assert/strict";
import { test } from "node:test";
import { repositoryDir } from "../fixture-file.ts";
import { unmetNeeds } from "../kernel-needs.ts";
import {
  divide,
  findTestFiles,
  kernelTests,
  neededFeatures,
  needsBuild,
  type TestFile,
  usesModule,
} from "./test-files.ts";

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
    [/takes string literals, not names/, "needsKernel(names);"],
  ];
  for (const [message, text] of rows) assert.throws(() => neededFeatures("a.test.ts", text), message);
  const unknown = neededFeatures("a.test.ts", 'needsKernel("vlan");');
  assert.throws(() => unmetNeeds(unknown), /unknown kernel feature "vlan"/);
});

test("runs a test file in the VM only if the host kernel lacks a required feature", () => {
  const file = (source: string, ...needs: TestFile["needs"]): TestFile => ({ source, needs });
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

test("builds only for slow and end-to-end tests and those that use the build, even through a fixture", () => {
  const root = repositoryDir();
  const builds = (filter: string) => needsBuild(root, findTestFiles(root, [filter]));
  for (const filter of [
    "cli/exit",
    "stability/interfaces",
    "store/etcd-store.full",
    "e2e/fast-path/connections",
  ])
    assert.ok(builds(filter), filter);
  for (const filter of ["core/mac", "manager/data-checks", "network/dns/dns-worker"])
    assert.ok(!builds(filter), filter);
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
  const needs = (word: string) =>
    usesModule(root, findTestFiles(root, [word]), "test/support/peers/docker-releases.ts");
  assert.deepEqual([needs("cluster/docker/ipvlan"), needs("e2e/vlan-trunk")], [true, false]);
});
