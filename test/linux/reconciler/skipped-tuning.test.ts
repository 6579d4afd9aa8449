import assert from "node:assert/strict";
import { test } from "node:test";
import { withHost } from "../../e2e/test-host.ts";

const rejected = { "net.ipv4.no_such_setting": "1", "net.ipv4.ip_default_ttl": "999" };

test("skips rejected tuning with one warning per sysctl and no drift", () =>
  withHost(
    async (host) => {
      const warnings: string[] = [];
      host.controller.events.subscribe(
        (event) => event.event === "tuning-skipped" && warnings.push(event.what),
      );
      for (const name of ["a", "b"]) await host.controller.createSandbox(name, { defaultSysctls: rejected });
      assert.deepEqual(await host.controller.drift(), []);
      assert.deepEqual(await host.controller.repair(), []);
      assert.deepEqual(warnings.sort(), ["net/ipv4/ip_default_ttl", "net/ipv4/no_such_setting"]);

      await host.controller.close();
      assert.deepEqual(await (await host.open()).drift(), []);
    },
    { tolerated: ["tuning-skipped"] },
  ));

test("fails if the user asked for the rejected sysctl", () =>
  withHost(({ controller }) =>
    assert.rejects(controller.createSandbox("a", { defaultSysctls: rejected, sysctls: rejected }), {
      code: "INVALID_OPTION",
    }),
  ));
