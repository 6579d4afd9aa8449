import assert from "node:assert/strict";
import { test } from "node:test";
import { withLaptop } from "./laptop.ts";

test("containers can have any of the host's capabilities under the systemd unit", () =>
  withLaptop(
    async ({ hosts }) => {
      const { run } = hosts.a;
      const capabilities = "grep CapBnd /proc/1/status";
      const capabilitiesWith = (options: string) =>
        run(`weft run --rm ${options} --rootfs / ${capabilities}`);
      run("systemctl start weft");
      assert.match(capabilitiesWith("--cap-drop ALL --cap-add IPC_LOCK --cap-add SYS_NICE"), /\b0+804000\b/);
      // This includes SYS_RESOURCE, which the daemon needs for `memlock: -1`, if the test machine has it.
      assert.equal(capabilitiesWith("--privileged"), run(capabilities));
    },
    { isInstalled: true },
  ));
