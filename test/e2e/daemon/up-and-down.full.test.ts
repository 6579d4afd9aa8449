import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { withDaemon } from "./test-daemon.ts";

suite("weft up and weft down", () => {
  test("starts and stops the daemon, and fails if it is already running or stopped", () =>
    withDaemon(
      async (daemon) => {
        const up = ["up", "--netns", daemon.netns.path, ...daemon.dirs];
        await daemon.ok(...up);
        assert.match(await daemon.ok("version"), /Server:/);
        const { Pid } = await daemon.client.info();
        const second = await daemon.weft(...up);
        assert.equal(second.status, 1);
        assert.equal(
          second.stderr,
          `weft: a daemon is already running at ${daemon.socketPath} (PID ${Pid})\n`,
        );
        await assert.rejects(daemon.start(), new RegExp(`is running.*${Pid}|${Pid}.*is running|${Pid}`));
        await daemon.ok("down", ...daemon.dirs);
        const none = await daemon.weft("down", ...daemon.dirs);
        assert.deepEqual(
          [none.status, none.stderr],
          [1, `weft: no daemon is running at ${daemon.socketPath}\n`],
        );
      },
      { started: false },
    ));
});
