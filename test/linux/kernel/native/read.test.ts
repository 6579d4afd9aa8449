import assert from "node:assert/strict";
import { test } from "node:test";
import { turnsDuring } from "../../../support/event-loop-turns.ts";
import { onLinux } from "./on-linux.ts";

test("read() yields to the event loop between namespaces", () =>
  onLinux(async ({ kernel, netnsDir }) => {
    const namespaces = ["one", "two", "three"].map((name) => `${netnsDir}/${name}`);
    await kernel.apply(namespaces.map((netns) => ({ op: "create", object: { kind: "netns", netns } })));
    assert.equal(await turnsDuring(() => kernel.read({ namespaces, lookUp: [] })), 2);
  }));
