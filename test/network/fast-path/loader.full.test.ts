// Loads the real object file, which is only built if clang is installed.

import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { type TestContext, test } from "node:test";
import { isKernelError } from "../../../src/linux/kernel/index.ts";
import { BpfObject } from "../../../src/network/fast-path/loader.ts";
import { builtFile } from "../../support/build.ts";

const file = readFileSync(builtFile("bundle/flow-cache.bpf.o"));

function open(t: TestContext, lengths: Record<string, number> = { cpus: 3, entries: 8 }): BpfObject {
  const object = new BpfObject(file, lengths);
  t.after(() => object.close());
  return object;
}

test("loads tc programs that share their maps", (t) => {
  const object = open(t);
  const ingress = object.load("ingress");
  const value = Buffer.from("0123456789abcdef");
  object.write("settings", 0, value);
  for (const fd of [ingress, object.load("egress")])
    assert.match(readFileSync(`/proc/self/fdinfo/${fd}`, "utf8"), /^prog_type:\s+3$/m);
  assert.deepEqual(object.read("settings", 0), value);
});

test("takes a map's length from the caller, or else from the file", (t) => {
  const object = open(t);
  object.load("ingress");
  for (const [map, length] of Object.entries({ cpus: 3, settings: 1 })) {
    object.write(map, length - 1, Buffer.of(7));
    assert.equal(object.read(map, length - 1)[0], 7);
    assert.throws(
      () => object.read(map, length),
      (error) => isKernelError(error, "ENOENT"),
    );
  }
});

test("rejects an unknown section and a map without a length", (t) => {
  assert.throws(() => open(t).load("xdp"), { code: "INTERNAL", message: /has no xdp/ });
  assert.throws(
    () => open(t, {}).load("ingress"),
    (error) => isKernelError(error, "EINVAL"),
  );
});

test("close releases the descriptors and prevents their reuse", (t) => {
  const object = open(t);
  const fd = object.load("ingress");
  object.close();
  assert.equal(existsSync(`/proc/self/fdinfo/${fd}`), false);
  assert.throws(() => object.read("settings", 0), { code: "INTERNAL" });
});
