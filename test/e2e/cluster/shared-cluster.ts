import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { until } from "../until.ts";
import { type ClusterFixture, clean, clusterTests } from "./test-cluster.ts";

type ClusterTest = ReturnType<typeof clusterTests>;

let clusterTest: ClusterTest | undefined;

/**
 * Like {@link clusterTests}, for tests that leave the cluster as they found it. `npm test` runs all files that
 * call this function in one process, with one lab.
 */
export function sharedClusterTests(): ClusterTest {
  clusterTest ??= clusterTests();
  const test = clusterTest;
  return (name, work) =>
    test(name, async (fixture) => {
      const before = await stateOf(fixture);
      await work(fixture);
      await clean(fixture);
      let after = before;
      const isRestored = async () => {
        after = await stateOf(fixture);
        return isDeepStrictEqual(after, before);
      };
      await until("the shared cluster is as the test found it", isRestored).catch((error: unknown) => {
        assert.deepEqual(after, before);
        throw error;
      });
    });
}

/** What a later test could trip over. Images and volumes may stay. */
async function stateOf({ nodes }: ClusterFixture) {
  const [{ client: manager }] = nodes;
  return {
    members: (await manager.nodes()).map(({ Id, Role, Availability, Status, Labels }) => ({
      Id,
      Role,
      Availability,
      Status,
      Labels,
    })),
    policies: await manager.policies(),
    secrets: await manager.secrets(),
    configs: await manager.configs(),
    hosts: await Promise.all(
      nodes.map(async (node) => ({
        containers: await node.ok("ps", "-aq"),
        networks: await node.ok("network", "ls", "-q"),
        engines: await node.client.engines(),
      })),
    ),
  };
}
