// The fd table never shrinks, so these tests need their own process. Referencing `process.pid` makes the test
// runner isolate this file.
import assert from "node:assert/strict";
import { closeSync, existsSync, openSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { growDescriptorTable, growDescriptorTableAsync } from "../../../src/linux/kernel/syscalls.ts";

const procDir = `/proc/${process.pid}`;
const tableSize = () => Number(/^FDSize:\s*(\d+)/m.exec(readFileSync(`${procDir}/status`, "utf8"))?.[1]);

for (const grow of [growDescriptorTable, growDescriptorTableAsync]) {
  test(`${grow.name} grows the fd table without leaving a descriptor open`, async () => {
    const highest = tableSize();
    await grow(highest);
    assert.ok(tableSize() > highest);
    assert.equal(existsSync(`${procDir}/fd/${highest}`), false);
  });

  test(`${grow.name} does not overwrite a file descriptor that is already open`, async (t) => {
    const fd = openSync(`${procDir}/status`, "r");
    t.after(() => closeSync(fd));
    await grow(fd);
    await grow(2 ** 31 - 1);
    assert.match(readFileSync(fd, "utf8"), /^Name:/);
  });
}
