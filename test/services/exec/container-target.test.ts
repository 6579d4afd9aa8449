import assert from "node:assert/strict";
import { closeSync, readFileSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { ContainerRecord } from "../../../src/containers/index.ts";
import { systemClock } from "../../../src/core/index.ts";
import { sys } from "../../../src/linux/kernel/index.ts";
import { type ContainerTargetDeps, containerTarget } from "../../../src/services/exec/container-target.ts";
import { withDir } from "../../api/http-fixture.ts";

const record = { id: "1", name: "db", config: { Netns: "" } } as ContainerRecord; // no other fields are read

/** Returns fake daemon dependencies where container `db` shares the network namespace of `owner`. */
function depsWith(host: object = {}) {
  const namespaces = new Map([["owner", { key: "/no/namespace" }]]);
  const kills: unknown[] = [];
  const openSandboxes = { ownerOf: () => ({ id: "owner" }), get: (id: string) => namespaces.get(id) };
  const manager = { openSandboxes, killContainer: async (...request: unknown[]) => void kills.push(request) };
  const deps: object = {
    registry: { require: () => record, find: () => record },
    manager,
    host,
    clock: systemClock,
  };
  return { deps: deps as ContainerTargetDeps, namespaces, kills }; // no other members are used
}

/** Listens on a SEQPACKET socket like conmon's attach socket. Returns the fd. */
function listenAt(path: string): number {
  const fd = sys.socket(sys.AF_UNIX, sys.SOCK_SEQPACKET, 0);
  const address = Buffer.alloc(110); // struct sockaddr_un
  address.writeUInt16LE(sys.AF_UNIX, 0);
  address.write(path, 2);
  sys.bind(fd, address, path);
  sys.listen(fd, 1);
  return fd;
}

test("refuses to forward a connection to a stopped container", async () => {
  const { deps, namespaces } = depsWith();
  const target = containerTarget(deps, record);
  await assert.rejects(target.connect(80), {
    message: /^container db is not listening on 80 or any other port/,
  });
  namespaces.clear();
  const stopped = { code: "CONTAINER_NOT_RUNNING", message: "container db is not running" };
  await assert.rejects(target.connect(80), stopped);
  assert.throws(() => containerTarget(deps, record), stopped);
});

for (const [Tty, Start, sizes] of [
  [true, true, "1 24 80\n"],
  [false, false, ""],
] as const)
  test(`attaches to ${Start ? "a new container with" : "a running container without"} a TTY and detaches without stopping it`, (t) =>
    withDir(async (dir) => {
      const [Socket, Control] = [join(dir, "attach"), join(dir, "ctl")];
      const listener = listenAt(Socket);
      t.after(() => closeSync(listener));
      writeFileSync(Control, "");
      let waiting: { readonly start: boolean; readonly signal: AbortSignal } | undefined;
      const { deps, kills } = depsWith({
        attachContainer: async () => ({ Socket, Control, Tty }),
        async waitContainer(_id: string, options: typeof waiting) {
          waiting = options;
          const monitor =
            sys.acceptNow(listener) ?? assert.fail("the container started before the client attached");
          t.after(() => closeSync(monitor));
          writeSync(monitor, "\x02out");
          return { StatusCode: 3 };
        },
      });
      const command = await containerTarget(deps, record).attach({ Start, Size: { columns: 80, rows: 24 } });
      assert.deepEqual([readFileSync(Control, "utf8"), waiting?.start], [sizes, Start]);
      assert.equal(await command.exitStatus(), 3);
      await command.kill("SIGINT");
      for await (const { text } of command.output()) {
        assert.equal(String(text), "out");
        await command.detach(); // ends the output
      }
      assert.deepEqual([kills, waiting?.signal.aborted], [[["1", { signal: "SIGINT" }]], true]);
    }));
