import { until } from "../../until.ts";
import type { TestNode } from "../test-cluster.ts";

/** Lists the name and process of each running container. */
export async function containersOn(nodes: readonly TestNode[]): Promise<readonly string[]> {
  const lines: string[] = [];
  for (const { client } of nodes)
    for (const { Id } of await client.containers()) {
      const { Name, State } = await client.container(Id);
      lines.push(`${Name} ${State?.Pid} ${State?.StartedAt}`);
    }
  return lines.sort();
}

/** Waits until a node's kernel has what this version plans, and `weft status` finds no problem. */
export async function untilUpgraded(node: TestNode): Promise<void> {
  await until(`${node.name} has no drift`, async () => (await node.client.drift()).length === 0);
  let output = "";
  const hasNoProblems = async () => {
    const { status, stdout, stderr } = await node.weft("status");
    output = stdout + stderr;
    return status === 0 && !output.includes("PROBLEM");
  };
  await until(`${node.name} has no problems`, hasNoProblems, () => output);
}
