import assert from "node:assert/strict";
import { join } from "node:path";
import { lockHolder } from "../../../src/linux/kernel/index.ts";
import type { TestLab } from "../../cli/lab/test-lab.ts";
import { until } from "../until.ts";
import type { TestNode } from "./test-cluster.ts";

/** Waits for quorum and a single leader, then returns the managers with the leader first. */
export async function leaderFirst(
  managers: readonly TestNode[],
): Promise<readonly [TestNode, ...TestNode[]]> {
  let leaders: readonly TestNode[] = [];
  await until("a leader is elected", async () => {
    const views = await Promise.all(managers.map(({ client }) => client.cluster().catch(() => undefined)));
    leaders = managers.filter((_, at) => views[at]?.Quorum.Leader);
    return leaders.length === 1 && views.every((view) => view?.Quorum.Reached);
  });
  const [leader] = leaders;
  assert.ok(leader !== undefined);
  return [leader, ...managers.filter((node) => node !== leader)];
}

/** Returns the PID of a node's etcd, if it is running. */
export function etcdPid(lab: TestLab, { name }: TestNode): number | undefined {
  return lockHolder(join(lab.dir, "nodes", name, "weft/etcd/data/member/snap/db"));
}

/** Kills a manager's daemon and its etcd with SIGKILL. */
export function killManager(lab: TestLab, node: TestNode): void {
  for (const pid of [lockHolder(join(lab.dir, "nodes", node.name, "weft/lock")), etcdPid(lab, node)]) {
    assert.ok(pid !== undefined);
    process.kill(pid, "SIGKILL");
  }
}

/** Allocates an address on the network `app` by creating a bare sandbox. */
export async function allocate({ client }: TestNode): Promise<string> {
  const { Id } = await client.createContainer({ Networks: [{ Network: "app" }], Labels: { allocated: "" } });
  return (await client.container(Id)).Networks.app?.IPAddress ?? "";
}
