import assert from "node:assert/strict";
import { closeSync, readFileSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { type ContainerParts, containerTarget } from "../../src/channels/container-target.ts";
import type { ContainerRecord } from "../../src/containers/index.ts";
import { systemClock } from "../../src/core/index.ts";
import { sys } from "../../src/kernel/index.ts";
import { withFolder } from "../api/http-fixture.ts";

const record = { id: "1", name: "db" } as ContainerRecord; // a target reads nothing else

/** Returns the parts of a daemon whose sandbox `db` uses the network namespace of the sandbox with the id `owner`. */
function partsWith(host: object = {}) {
  const namespaces = new Map([["owner", { key: "/no/namespace" }]]);
  const kills: unknown[] = [];
  const openSandboxes = { ownerOf: () => ({ id: "owner" }), get: (id: string) => namespaces.get(id) };
  const manager = { openSandboxes, killContainer: async (...request: unknown[]) => void kills.push(request) };
  const parts: object = { registry: { require: () => record }, manager, host, clock: systemClock };
  return { parts: parts as ContainerParts, namespaces, kills }; // a target uses nothing else of them
}

/** Listens as a container's monitor does. Returns the descriptor. */
function listenAt(path: string): number {
  const fd = sys.socket(sys.AF_UNIX, sys.SOCK_SEQPACKET, 0);
  const address = Buffer.alloc(110); // struct sockaddr_un
  address.writeUInt16LE(sys.AF_UNIX, 0);
  address.write(path, 2);
  sys.bind(fd, address, path);
  sys.listen(fd, 1);
  return fd;
}

test("a sandbox needs a network namespace for a channel, and again for each connection", async () => {
  const { parts, namespaces } = partsWith();
  const target = containerTarget(parts, record);
  await assert.rejects(target.connect(80), { message: /^sandbox db listens on no port/ });
  namespaces.clear();
  const stopped = { code: "CONTAINER_NOT_RUNNING", message: "sandbox db is not running" };
  await assert.rejects(target.connect(80), stopped);
  assert.throws(() => containerTarget(parts, record), stopped);
});

for (const [Tty, Start, sizes] of [
  [true, true, "1 24 80\n"],
  [false, false, ""],
] as const)
  test(`a client ${Start ? "starts a command with" : "joins a command without"} a terminal, and leaves it running`, (t) =>
    withFolder(async (folder) => {
      const [Socket, Control] = [join(folder, "attach"), join(folder, "ctl")];
      const listener = listenAt(Socket);
      t.after(() => closeSync(listener));
      writeFileSync(Control, "");
      let waiting: { readonly start: boolean; readonly signal: AbortSignal } | undefined;
      const { parts, kills } = partsWith({
        attachContainer: async () => ({ Socket, Control, Tty }),
        async waitContainer(_id: string, options: typeof waiting) {
          waiting = options;
          const monitor =
            sys.acceptNow(listener) ?? assert.fail("the command starts before its client is there");
          t.after(() => closeSync(monitor));
          writeSync(monitor, "\x02out");
          return { StatusCode: 3 };
        },
      });
      const command = await containerTarget(parts, record).attach({ Start, Size: { columns: 80, rows: 24 } });
      assert.deepEqual([readFileSync(Control, "utf8"), waiting?.start], [sizes, Start]);
      assert.equal(await command.exitStatus(), 3);
      await command.kill("SIGINT");
      for await (const { text } of command.output()) {
        assert.equal(String(text), "out");
        await command.leave(); // this ends the output
      }
      assert.deepEqual([kills, waiting?.signal.aborted], [[["1", { signal: "SIGINT" }]], true]);
    }));
