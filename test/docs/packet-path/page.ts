import { withHost } from "../../e2e/test-host.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { betweenHosts } from "./between-hosts.ts";
import { listing } from "./rule-set.ts";
import { traceScenarios } from "./scenario.ts";
import { scenarios } from "./scenarios.ts";
import { renderTemplate } from "./template.ts";
import { buildTopology, closeTopology, type Topology } from "./topology.ts";

/**
 * Generates docs/internals/packet-path.md by filling its template with live output from a test host. Throws
 * if a packet has an unexpected outcome, or if the placeholders don't match the generated sections.
 */
export async function packetPathPage(): Promise<string> {
  return renderTemplate("template.md", await liveParts());
}

async function liveParts(): Promise<ReadonlyMap<string, string>> {
  const parts = new Map(await betweenHosts());
  await withHost(
    async (host) => {
      const topology = await buildTopology(host);
      try {
        await addRules(parts, topology);
        for (const [name, table] of await traceScenarios(topology, scenarios))
          parts.set(`path ${name}`, table);
        parts.set("sandboxes' table", await listing(host.netns.path, "bridge", "weft"));
        parts.set("firewall", await listing(host.netns.path, "ip", "filter"));
        host.netns.exec("nft", "delete table ip filter");
      } finally {
        await closeTopology(topology);
      }
    },
    { selfRepair: true },
  );
  return parts;
}

async function addRules(parts: Map<string, string>, { places }: Topology): Promise<void> {
  parts.set("nft", (await runProgram("/proc/self/ns/net", "nft", ["--version"])).trim());
  for (const [name, place, family] of [
    ["rules", "host", "inet"],
    ["resolver's rules", "web", "ip"],
  ] as const)
    parts.set(name, await listing(places.get(place)?.path ?? "", family, "weft"));
}
