import assert from "node:assert/strict";
import { test } from "node:test";
import { hostExecutable } from "../../../src/cli/commands/image-or-program.ts";
import { CliContext, processEnvironment } from "../../../src/cli/framework/context.ts";
import { checkRemotePath } from "../../../src/cli/framework/daemon-path.ts";
import { commandFields } from "../../../src/cli/options/container-options.ts";
import { weftAt } from "../cli-fixture.ts";

for (const line of [
  "run -d -v ./site:/site nginx",
  "run -d --mount type=bind,source=site,target=/site nginx",
  "run -d --rootfs site sh",
  "plan run -v ./site:/site nginx",
  "service create --name web --mount type=bind,source=site,target=/site nginx",
  "sandbox create --netns site",
])
  test(`rejects weft ${line} when the daemon is remote`, async () => {
    const { stderr } = await weftAt("ssh://east", line.split(" "), { env: { PATH: "/nowhere" } });
    assert.match(stderr, /^weft: .*cannot use local path .*site with a remote daemon.*\n$/);
  });

test("warns when an absolute path sent to a remote daemon looks like a local user's path", () => {
  const levels = ["/home/me", "/home/me/site", "/home/meg", "/srv"].map(
    (path) => checkRemotePath(path, "/home/me")?.level,
  );
  assert.deepEqual(levels, ["warning", "warning", undefined, undefined]);
  assert.equal(checkRemotePath("/srv", "/"), undefined);
});

test("rejects home directories and relative devices in a stack when the daemon is remote", async () => {
  const input = `services:
  web:
    image: nginx
    volumes:
      - ./site:/site
      - { type: bind, source: "~/keys", target: /keys }
      - /home/me/here/logs:/logs
      - /srv:/srv
      - data:/data
volumes:
  data: { driver_opts: { type: none, o: bind, device: ./data } }`;
  const { status, stderr } = await weftAt("ssh://east", ["stack", "config", "-c", "-"], { input });
  assert.equal(status, 1);
  assert.match(stderr, /^weft: warning: stdin:7: .*logs refers to a path on the remote host/);
  assert.deepEqual(stderr.match(/(?<=stdin:)\d+(?=.* cannot use local path)/g), ["6", "11"]);
  assert.equal((await weftAt("/socket", ["stack", "config", "-c", "-"], { input })).stderr, "");
});

test("doesn't use the local working directory or PATH for a remote daemon", async () => {
  const context = new CliContext(processEnvironment);
  context.daemon.host = "ssh://east";
  assert.equal(commandFields(["sh"], { Rootfs: "/" }, context.environment).WorkingDir, undefined);
  assert.equal(await hostExecutable("sh", context.environment), undefined);
});
