import assert from "node:assert/strict";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { createNetns, removeNetns } from "../../src/linux/kernel/index.ts";
import { runProgram } from "../support/peers/programs.ts";
import { withHost } from "./test-host.ts";

test("queries time out instead of being refused while weft is down, so that clients retry", () =>
  withHost(async (host) => {
    const network = await host.controller.createNetwork("bridge", "front");
    await network.expose();
    const endpoints = [{ network }];
    const web = await host.controller.createSandbox("web", { endpoints });
    const withNat = join(dirname(host.far.path), "remapped");
    createNetns(withNat, { userNamespace: true });
    try {
      await host.controller.createSandbox("nat", { netnsPath: withNat, endpoints });
      const clients = [
        [web.key, "@127.0.0.11"],
        [withNat, "@127.0.0.11"],
        [host.netns.path, "@127.0.0.77", "-p153"],
      ] as const;
      const askAll = (seconds: number) =>
        Promise.all(
          clients.flatMap(([netns, ...server]) =>
            ["+notcp", "+tcp"].map((transport) => {
              const args = [...server, transport, "+short", "+tries=1", `+time=${seconds}`];
              return runProgram(netns, "dig", [...args, "web.front.weft.internal"]).catch(String);
            }),
          ),
        );
      await host.controller.close();
      for (const output of await askAll(1)) assert.match(output, /timed out/);

      await host.open();
      assert.deepEqual(await askAll(10), Array(6).fill("10.0.0.2\n"));
      assert.deepEqual(await host.controller.drift(), []);
    } finally {
      removeNetns(withNat);
    }
  }));
