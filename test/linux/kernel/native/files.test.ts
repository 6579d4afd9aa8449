import assert from "node:assert/strict";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { withNetns } from "../../../support/netns-fixture.ts";

const files = pathToFileURL(`${import.meta.dirname}/../../../../src/linux/kernel/native/files.ts`);
/** A script that writes each `key=value` argument as a sysctl and prints `done` or the error. */
const writer = `
const { writeSysctl } = await import("${files}");
for (const one of process.argv.slice(1)) {
  const [key, value] = one.split("=");
  try {
    writeSysctl({ kind: "sysctl", netns: "host", key, value });
    console.log("done");
  } catch (error) {
    console.log(error.message);
  }
}`;

test("with a read-only /proc/sys, a sysctl write fails only if it would change the value", () =>
  withNetns(1, ([ns]) => {
    const readOnly = 'mount -o bind,ro /proc/sys /proc/sys && exec "$0" --input-type=module -e "$@"';
    const keys = ["net/ipv4/ip_forward=0", "net/ipv4/conf/lo/forwarding=0", "net/ipv4/conf/lo/forwarding=1"];
    const output = ns.exec("unshare", "-m", "sh", "-c", readOnly, process.execPath, writer, ...keys);
    assert.deepEqual(output.trim().split("\n"), [
      "done",
      "done",
      "write sysctl net/ipv4/conf/lo/forwarding: EROFS (/proc/sys is read-only. Make it writable, or set net.ipv4.conf.lo.forwarding=1 externally)",
    ]);
  }));
