import assert from "node:assert/strict";
import { test } from "node:test";
import {
  hostNetns,
  KernelError,
  type KernelObject,
  MemoryKernel,
} from "../../../../src/linux/kernel/index.ts";
import { ipsecStateCompliance, kernelCompliance } from "../kernel-compliance.ts";
import { linkKindsCompliance, macvlanCompliance } from "../link-kinds-compliance.ts";
import { onMemoryHost } from "./on-memory-host.ts";

kernelCompliance("MemoryKernel", onMemoryHost);
ipsecStateCompliance("MemoryKernel", onMemoryHost);
linkKindsCompliance("MemoryKernel", onMemoryHost);
macvlanCompliance("MemoryKernel", onMemoryHost);

const bridge = (name: string): KernelObject => ({
  kind: "link",
  netns: hostNetns,
  name,
  spec: { type: "bridge" },
});

test("the fake kernel skips the rest of a batch after an injected failure", async () => {
  const kernel = new MemoryKernel();
  const error = new KernelError({ errno: 16, call: "test", object: "b" });
  kernel.onOperation = ({ object }) => (object.kind === "link" && object.name === "b" ? error : undefined);
  const operations = ["a", "b", "c"].map((name) => ({ op: "create", object: bridge(name) }) as const);
  assert.deepEqual(await kernel.apply(operations), [undefined, error, "skipped"]);
  assert.deepEqual(kernel.operations, operations.slice(0, 1));
});

test("the fake kernel distinguishes weft's bridges from those of other programs", async () => {
  const kernel = new MemoryKernel();
  await kernel.apply([{ op: "create", object: bridge("own") }]);
  kernel.addForeign([bridge("own"), bridge("theirs")]);
  assert.deepEqual(
    kernel.all().map(({ marked }) => marked),
    [true, false],
  );
  kernel.removeForeign([bridge("own")]);
  assert.equal(kernel.all().length, 1);
});
