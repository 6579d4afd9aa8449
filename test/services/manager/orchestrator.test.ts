import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { nodeStatus } from "../../../src/cluster/records/node-status.ts";
import { worldOf } from "./service-world.ts";

const wrongClocks = { "100 days ahead": 100 * 86_400_000, "in 1970": -1_800_000_000_000 };

for (const [wrong, offset] of Object.entries(wrongClocks))
  for (const fix of ["is corrected", "loses leadership"])
    suite(`after a manager whose clock was ${wrong} ${fix}`, () => {
      const setUp = async () => {
        const world = await worldOf(2);
        world.clockOffset = offset;
        const correct = () => {
          world.clockOffset = 0;
          if (fix === "loses leadership") world.electLeader();
        };
        return { world, correct };
      };

      test("restart delays end, and new tasks get the correct time", async () => {
        const { world, correct } = await setUp();
        await world.put({ Restart: { Delay: 5 } });
        await world.run(1000);
        for (let round = 0; round < 2; round++) {
          await world.fail(world.running[0] ?? assert.fail());
          await world.run(1000);
          correct();
          await world.run(11_000);
          assert.equal(world.running.length, 1);
        }
        assert.equal(world.running[0]?.created, world.now - 12_000);
      });

      test("an update is monitored for the full period and then completes", async () => {
        const { world, correct } = await setUp();
        await world.put({ Update: { Monitor: 10 } });
        await world.run(1000);
        await world.put({ ForceUpdate: 1 });
        await world.run(4000);
        correct();
        await world.run(5000);
        assert.equal(world.services.find("web").update?.state, "updating");
        await world.run(6000);
        assert.equal(world.services.find("web").update?.state, "completed");
      });

      test("a stop timeout expires neither early nor late", async () => {
        const { world, correct } = await setUp();
        await world.put({});
        await world.run(1000);
        for (const { id } of world.nodes) world.statuses.set(id, nodeStatus("ready")); // ignores its tasks
        await world.put({ Replicas: 0 });
        await world.run(1000);
        correct();
        await world.run(30_000);
        assert.equal(world.running.length, 1);
        await world.run(15_000);
        assert.equal(world.running.length, 0);
      });
    });
