import { withHost } from "../e2e/test-host.ts";
import { runProgram } from "../peers/programs.ts";
import { betweenHosts } from "./between-hosts.ts";
import { listed } from "./rule-set.ts";
import { buildStage, type Stage, strike } from "./stage.ts";
import { filledTemplate } from "./template.ts";
import { traceWays } from "./way.ts";
import { ways } from "./ways.ts";

/**
 * Generates docs/internals/packet-path.md by filling its template with live output from a test host. Throws
 * if a packet has an unexpected outcome, or if the placeholders don't match the generated sections.
 */
export async function packetPathPage(): Promise<string> {
  return filledTemplate("template.md", await liveParts());
}

async function liveParts(): Promise<ReadonlyMap<string, string>> {
  const parts = new Map(await betweenHosts());
  await withHost(
    async (host) => {
      const stage = await buildStage(host);
      try {
        await addRules(parts, stage);
        for (const [name, table] of await traceWays(stage, ways)) parts.set(`way ${name}`, table);
        parts.set("sandboxes' table", await listed(host.netns.path, "bridge", "weft"));
        parts.set("firewall", await listed(host.netns.path, "ip", "filter"));
        host.netns.exec("nft", "delete table ip filter");
      } finally {
        await strike(stage);
      }
    },
    { selfRepair: true },
  );
  return parts;
}

async function addRules(parts: Map<string, string>, { places }: Stage): Promise<void> {
  parts.set("nft", (await runProgram("/proc/self/ns/net", "nft", ["--version"])).trim());
  for (const [name, place, family] of [
    ["rules", "host", "inet"],
    ["resolver's rules", "web", "ip"],
  ] as const)
    parts.set(name, await listed(places.get(place)?.path ?? "", family, "weft"));
}
