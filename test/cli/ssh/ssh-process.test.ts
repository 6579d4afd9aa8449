import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { fakeService } from "../../api/fake-service.ts";
import { withServer } from "../../api/http-fixture.ts";
import { until } from "../../e2e/until.ts";
import { weftAt } from "../cli-fixture.ts";
import { weftProgram } from "../weft-program.ts";
import { withFakeSsh } from "./fake-ssh.ts";

function hasEnded(pid: number | undefined): boolean {
  try {
    return /\) Z /.test(readFileSync(`/proc/${pid}/stat`, "utf8"));
  } catch {
    return true; // its parent has collected it
  }
}

test("ssh gets the host after --, checks host keys as the user has configured, and asks nothing during a completion", () =>
  withFakeSsh("echo 'Host key verification failed.' >&2; exit 255", async ({ env, logins }) => {
    const { status, stderr } = await weftAt("ssh://me@east:23?sudo", ["rm", "a", "b"], { env });
    assert.equal(status, 1);
    assert.match(stderr, /^weft: ssh does not know the host key of east/);
    assert.equal((await weftAt("ssh://east", ["__complete", "--", "logs", ""], { env })).stdout, ":none\n");
    const [command, completion, ...more] = logins().map(({ args }) => args);
    assert.match(command ?? "", / -p 23 -- me@east sudo -n weft __connect$/);
    assert.doesNotMatch(command ?? "", /HostKey|KnownHosts|BatchMode/);
    assert.match(completion ?? "", /BatchMode=yes/);
    assert.deepEqual(more, []);
  }));

test("a signal that ends weft ends an ssh that still logs in", () =>
  withFakeSsh("exec sleep 600", async ({ env, logins }) => {
    const weft = spawn(process.execPath, [weftProgram, "-H", "ssh://east", "ps"], { env, stdio: "ignore" });
    await until("ssh runs", () => logins().length > 0);
    weft.kill("SIGINT");
    assert.deepEqual(await once(weft, "exit"), [null, "SIGINT"]);
    await until("ssh has ended", () => hasEnded(logins()[0]?.pid));
  }));

// Like ssh, and unlike Node, cat goes on ignoring the signals that its parent has ignored.
const pipeThroughCat = 'for command; do :; done; cat | setsid sh -c "$command"; exit';

test("Ctrl-C leaves the connection to a command that handles it", () => {
  const { service } = fakeService({
    async *flows({ signal }) {
      yield { Type: "complete", Node: "east" };
      await once(signal, "abort");
    },
  });
  return withServer(service, ({ socketPath }) =>
    withFakeSsh(pipeThroughCat, async ({ env, logins }) => {
      const args = [weftProgram, "-H", `ssh://east${socketPath}`, "policy", "suggest", "--for", "1h", "web"];
      const weft = spawn(process.execPath, args, { env, detached: true });
      const [output, exit] = [text(weft.stdout), once(weft, "exit")];
      assert.match(String(await once(weft.stderr, "data")), /watching network/);
      const status = readFileSync(`/proc/${logins()[0]?.pid}/status`, "utf8");
      process.kill(-(weft.pid ?? Number.NaN), "SIGINT");
      assert.deepEqual(await exit, [0, null], await output);
      assert.match(status, /^SigIgn:\s+\w*7$/m); // SIGHUP, SIGINT and SIGQUIT
      await until("ssh has ended", () => hasEnded(logins()[0]?.pid));
    }),
  );
});
