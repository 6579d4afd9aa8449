import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { symlinkSync, unlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { Controller, isWeftError } from "../../src/index.ts";
import { createNetns, removeNetns, unmountPrivateDir } from "../../src/linux/kernel/index.ts";
import type { TestNetns } from "../support/netns-fixture.ts";
import { withHost } from "./test-host.ts";

function linkNames(netns: TestNetns): readonly string[] {
  const lines = netns.exec("ip", "-oneline", "link").trim().split("\n");
  return lines.map((line) => line.split(": ")[1] ?? "");
}

test("cleans up a user-supplied network namespace when the container is deleted", async () => {
  await withHost(async (host) => {
    const network = await host.controller.createNetwork("bridge", "front");
    const endpoints = [{ network }];
    await host.controller.createSandbox("web", { endpoints });
    const before = linkNames(host.far);
    const own = await host.controller.createSandbox("own", { netnsPath: host.far.path, endpoints });
    assert.match(host.far.exec("ip", "-oneline", "address", "show", "eth0"), /10\.0\.0\.3\/24/);
    host.far.exec("busybox", "ping", "-c", "1", "-W", "1", "10.0.0.2");
    assert.deepEqual(await host.controller.drift(), []);

    await own.delete();
    await host.controller.idle();
    assert.deepEqual(linkNames(host.far), before);
    assert.equal(host.far.exec("nft", "list", "ruleset"), "");
  });
});

test("DNS works in a network namespace owned by another user namespace", async () => {
  await withHost(async (host) => {
    const endpoints = [{ network: await host.controller.createNetwork("bridge", "front") }];
    const netnsPath = join(dirname(host.far.path), "remapped");
    createNetns(netnsPath, { userNamespace: true });
    try {
      await host.controller.createSandbox("own", { netnsPath, endpoints });
      for (const transport of ["+notcp", "+tcp"]) {
        const dig = [`--net=${netnsPath}`, "dig", "+short", transport, "@127.0.0.11", "own"];
        assert.equal(execFileSync("nsenter", dig, { encoding: "utf8" }), "10.0.0.2\n");
      }
      assert.deepEqual(await host.controller.drift(), []);
    } finally {
      removeNetns(netnsPath);
    }
  });
});

test("refuses to use the host's network namespace as a container's namespace path", async () => {
  await withHost(async (host) => {
    const network = await host.controller.createNetwork("bridge", "front");
    await host.controller.createSandbox("web", { endpoints: [{ network }] });
    await assert.rejects(
      host.controller.createSandbox("bad", { netnsPath: host.netns.path }),
      (error) => isWeftError(error, "INVALID_OPTION") && /the host's own namespace/.test(error.message),
    );
    assert.deepEqual(await host.controller.repair(), []);
    assert.deepEqual(await host.controller.drift(), []);
    assert.deepEqual(
      host.controller.sandboxes().map(({ containerId }) => containerId),
      ["web"],
    );
  });
});

test("rejects a second container in the same user-supplied network namespace", async () => {
  await withHost(async (host) => {
    await host.controller.createSandbox("own", { netnsPath: host.far.path });
    const alias = join(host.dir, "alias");
    symlinkSync(host.far.path, alias);
    await assert.rejects(
      host.controller.createSandbox("second", { netnsPath: alias }),
      (error) =>
        isWeftError(error, "SANDBOX_EXISTS") &&
        /network namespace .* is already in use by sandbox own /.test(error.message),
    );
    await host.controller.sandbox("own").delete();
    await host.controller.createSandbox("second", { netnsPath: alias });
    await host.controller.idle();
    assert.deepEqual(await host.controller.drift(), []);
    assert.match(host.far.exec("nft", "list", "tables"), /table ip weft/);
  });
});

test("only one of several containers racing for the same network namespace is created", async () => {
  await withHost(async (host) => {
    const network = await host.controller.createNetwork("bridge", "front");
    const create = (name: string, endpoints: readonly { network: typeof network }[]) =>
      host.controller.createSandbox(name, { netnsPath: host.far.path, endpoints });
    for (const endpoints of [[], [{ network }]]) {
      const outcomes = await Promise.allSettled([
        create("a", endpoints),
        create("b", endpoints),
        create("c", []),
      ]);
      const errors = outcomes.flatMap((one) => (one.status === "rejected" ? [one.reason] : []));
      assert.equal(errors.length, 2);
      for (const rejection of errors) {
        assert.ok(isWeftError(rejection, "SANDBOX_EXISTS"), String(rejection));
        assert.match(
          rejection.message,
          /network namespace .* is already in use by sandbox a and cannot be shared$/,
        );
      }
      assert.deepEqual(
        host.controller.sandboxes().map(({ containerId }) => containerId),
        ["a"],
      );
      assert.deepEqual(await host.controller.drift(), []);
      await host.controller.sandbox("a").delete();
    }
  });
});

test("rejects the path of a network namespace that weft created for another container", async () => {
  await withHost(async (host) => {
    const own = await host.controller.createSandbox("own");
    const alias = join(host.dir, "alias");
    symlinkSync(own.key, alias);
    for (const netnsPath of [own.key, alias]) {
      await assert.rejects(
        host.controller.createSandbox("second", { netnsPath }),
        (error) =>
          isWeftError(error, "SANDBOX_EXISTS") &&
          /network namespace .* is already in use by sandbox own /.test(error.message),
      );
    }
    assert.deepEqual(await host.controller.drift(), []);
  });
});

test("cleanup after a reboot leaves alone an unrelated namespace at a container's old namespace path", async () => {
  await withHost(async (host) => {
    const path = join(host.dir, "runtime");
    symlinkSync(host.far.path, path);
    const events: string[] = [];
    const network = await host.controller.createNetwork("bridge", "front");
    await host.controller.createSandbox("own", { netnsPath: path, endpoints: [{ network }] });
    await host.controller.close();
    // Simulate a reboot: weft's mounts are gone, and the path points to a different namespace.
    unmountPrivateDir(join(host.root, "run"));
    unlinkSync(path);
    symlinkSync(host.outside.path, path);
    const controller = await Controller.open({
      ...host.options,
      onEvent: (event) => events.push(event.event),
    });
    await controller.idle();
    assert.deepEqual(events, []);
    assert.deepEqual(controller.sandboxes(), []);
    assert.deepEqual(await controller.drift(), []);
    assert.equal(host.outside.exec("nft", "list", "ruleset"), "");
    await controller.network("front").delete();
    await controller.purge();
  });
});
