import assert from "node:assert/strict";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { suite, test } from "node:test";
import { fileURLToPath } from "node:url";
import { linksIn, type TestHost, withHost } from "../test-host.ts";
import type { ManyOptions } from "./many-program.ts";
import { joinToSwitch, linkState, uplink } from "./wire.ts";

const count = 200;

/** Runs many-program.ts to completion, or kills it as soon as it prints the line `killAt`. */
async function run({ netns, options }: TestHost, parent: string, killAt?: string): Promise<void> {
  const program = fileURLToPath(new URL("./many-program.ts", import.meta.url));
  const input: ManyOptions = { options, parent, count };
  const child = netns.start(process.execPath, [program, JSON.stringify(input)], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  assert.ok(child.stdout);
  const exited = once(child, "exit");
  for await (const line of createInterface({ input: child.stdout }))
    if (line === killAt) child.kill("SIGKILL");
  await exited;
  assert.equal(child.signalCode, killAt === undefined ? null : "SIGKILL");
  if (killAt === undefined) assert.equal(child.exitCode, 0);
}

/** Registers tests that create and delete 200 macvlan endpoints on `parent`: `up0` or a VLAN on it. */
export function manyEndpoints(parent: string): void {
  const onWire = (work: (host: TestHost) => Promise<void>) =>
    withHost(
      async (host) => {
        await joinToSwitch(host);
        const before = { links: linksIn(host.netns), uplink: linkState(host.netns, uplink) };
        assert.equal(before.uplink.promiscuity, 0);
        await work(host);
        assert.deepEqual(linksIn(host.netns), before.links);
        assert.deepEqual(linkState(host.netns, uplink), before.uplink);
      },
      { opened: false },
    );

  /** Reopens the controller after a crash, asserts that there is no drift, and deletes everything. */
  const openAndDelete = async (host: TestHost, expected: (created: number) => boolean) => {
    const controller = await host.open();
    assert.deepEqual(await controller.drift(), []);
    const sandboxes = controller.sandboxes();
    assert.ok(expected(sandboxes.length), `${sandboxes.length} sandboxes`);
    await Promise.all(sandboxes.map((sandbox) => sandbox.delete()));
    await controller.network("many").delete();
    await controller.idle();
  };

  suite(`${count} macvlan endpoints on ${parent}`, () => {
    test("removes all links and takes the parent out of promiscuous mode", () =>
      onWire((host) => run(host, parent)));

    test("cleans up after a crash halfway through creating the endpoints", () =>
      onWire(async (host) => {
        await run(host, parent, `made ${count / 2}`);
        await openAndDelete(host, (created) => created >= count / 2 && created < count);
      }));

    test("cleans up after a crash halfway through deleting the endpoints", () =>
      onWire(async (host) => {
        await run(host, parent, `deleted ${count / 2}`);
        await openAndDelete(host, (left) => left > 0 && left <= count / 2);
      }));
  });
}
