import assert from "node:assert/strict";
import { symlinkSync } from "node:fs";
import { test } from "node:test";
import { hostNetns, isKernelError } from "../../../../src/linux/kernel/index.ts";
import { onLinux } from "./on-linux.ts";

test("fails on a namespace that cannot be opened instead of treating it as missing", async () => {
  await onLinux(async ({ kernel, netnsDir }) => {
    const box = `${netnsDir}/box`;
    const isMarked = async () => {
      const found = await kernel.read({ namespaces: [hostNetns, box], netnsDir, lookUp: [] });
      return found.some(({ object }) => object.kind === "netns" && object.netns === box);
    };
    assert.equal(await isMarked(), false, "the path does not exist yet");
    symlinkSync(box, box);
    await assert.rejects(isMarked(), (error) => isKernelError(error, "ELOOP"));
    const [outcome] = await kernel.apply([{ op: "create", object: { kind: "netns", netns: box } }]);
    assert.ok(isKernelError(outcome, "ELOOP"), String(outcome));
  });
});
