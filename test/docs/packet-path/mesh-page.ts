import { nodeMac } from "../../../src/core/index.ts";
import { TestLab } from "../../cli/lab/test-lab.ts";
import { outsideAddresses } from "../../e2e/cluster/test-cluster.ts";
import { withFlow } from "../../e2e/services/flow-client.ts";
import type { NamedNetns } from "../../support/named-netns.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { type MeshLab, meshCommands, startMeshLab, waitForOutput } from "./mesh-lab.ts";
import { listing } from "./rule-set.ts";
import { renderTemplate } from "./template.ts";

const clientPort = 20_000;

type Parts = Readonly<Record<string, string>>;

/** Generates docs/internals/routing-mesh.md from a live lab. Throws if a request gets no response. */
export async function routingMeshPage(): Promise<string> {
  const lab = new TestLab();
  try {
    const mesh = await startMeshLab(lab);
    const live = Object.entries({ ...(await fromOutside(mesh)), ...(await throughVip(mesh)) });
    const parts = new Map(live.map(([name, text]) => [name, mesh.stable(text)]));
    const commands = meshCommands.map((command) => `weft lab exec node1 weft ${command}`);
    parts.set("commands", block("weft lab up --nodes 2", ...commands));
    return renderTemplate("mesh-template.md", parts);
  } finally {
    await lab.remove();
  }
}

async function fromOutside({ outside, node1, node2, task }: MeshLab): Promise<Parts> {
  const paths = {
    "path request": block(
      await line(node1, "ip -4 neigh", `${task.mac} PERMANENT`),
      await line(node1, "bridge fdb", `${task.mac}.*dst`),
    ),
    "path reply": block(await line(node2, "bridge fdb", `${nodeMac(1)}.*dst`)),
  };
  const call = { address: node1.address, port: 8080, from: [outsideAddresses.ipv4, clientPort] } as const;
  return withFlow(outside, call, async (ask) => {
    await ask();
    return {
      ...paths,
      "entry's rules": await serviceRules(node1, "prerouting"),
      "entry's flow": await flow(node1),
      "task's rules": await listing(task.path, "inet", "weft-mesh"),
      "task's flow": await flow(task),
      "task's egress": await listing(task.path, "netdev", "weft-mesh"),
    };
  });
}

function throughVip({ client, vip }: MeshLab): Promise<Parts> {
  return withFlow(client, { address: vip, from: ["0.0.0.0", clientPort] }, async (ask) => {
    await ask();
    return { "client's rules": await serviceRules(client, "output"), "client's flow": await flow(client) };
  });
}

function block(...lines: readonly string[]): string {
  return ["```", ...lines, "```"].join("\n");
}

/** Waits for an output line that matches `pattern`. Returns the command followed by that line. */
async function line({ name, path }: NamedNetns, command: string, pattern: string): Promise<string> {
  const [found = ""] = await waitForOutput(path, command, new RegExp(`^.*${pattern}.*$`, "m"));
  return `${name}$ ${command} | grep '${pattern}'\n${found.trimEnd()}`;
}

/** Returns both tuples of the connection's conntrack entry, without the timeout and counters. */
async function flow({ name, path }: NamedNetns): Promise<string> {
  const command = `conntrack -L -p tcp --sport ${clientPort}`;
  const [entry = ""] = await waitForOutput(path, command, /ESTABLISHED.*/);
  const fields = entry.match(/\b(src|dst|sport|dport|zone-orig)=\S+/g) ?? [];
  return block(`${name}$ ${command}`, fields.join(" ").replace(" src=", "\nsrc="));
}

/**
 * Lists the chains and maps that a request traverses, in order. Sorts map elements, which the kernel lists in
 * random order.
 */
async function serviceRules({ path }: NamedNetns, hook: string): Promise<string> {
  const table = await runProgram(path, "nft", ["--stateless", "list", "table", "ip", "weft-services"]);
  const blocks = [`chain ${hook}`, "map services", "chain one-of-2", "map slots"].map((name) => {
    const [found] = new RegExp(`^\t${name} \\{$.*?^\t\\}`, "ms").exec(table) ?? [];
    if (found === undefined) throw new Error(`there is no ${name}: ${table}`);
    return found.replace(/(?<=elements = \{ )[^}]*(?= \})/, (list) => list.split(/,\s+/).sort().join(", "));
  });
  return block("table ip weft-services {", blocks.join("\n\n").replaceAll("\t", "    "), "}");
}
