import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { withNetns } from "../netns-fixture.ts";
import { findProgram, ownNetns, runProgram, startServer } from "./programs.ts";

suite("external tool helpers", () => {
  test("findProgram returns a binary's path, or throws if the binary is not installed", () => {
    assert.match(findProgram("nft"), /\/nft$/);
    assert.throws(() => findProgram("no-such-program"), { message: "no-such-program is not installed" });
  });

  test("runs a command inside a network namespace", () =>
    withNetns(1, async ([host]) => {
      host.exec("ip", "link", "add", "mark0", "type", "bridge");
      assert.match(await runProgram(host.path, "ip", ["-brief", "link"]), /mark0/);
      assert.equal(await runProgram(ownNetns, "cat", [], { input: "text" }), "text");
      await assert.rejects(runProgram(host.path, "ip", ["link", "show", "nothing"]), {
        message: 'ip link show nothing: 1: Device "nothing" does not exist.',
      });
    }));

  test("kills a command that times out", () =>
    assert.rejects(runProgram(ownNetns, "sleep", ["1000"], { timeoutMs: 10 }), {
      message: "sleep 1000: killed, possibly by the 10 ms timeout: ",
    }));

  test("waits for a server to be ready and reports an early exit", () =>
    withNetns(1, async ([host]) => {
      host.exec("ip", "link", "set", "lo", "up");
      const server = await startServer(host.path, "iperf3", ["--server", "--forceflush"], "Server listening");
      await runProgram(host.path, "iperf3", ["--client", "127.0.0.1", "--bytes", "1000"]);
      await server.stop();
      await assert.rejects(
        startServer(host.path, "iperf3", ["--no-such-option"], "Server listening"),
        /iperf3 --no-such-option: exited \(1\) before printing "Server listening": /,
      );
    }));
});
