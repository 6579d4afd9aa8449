// Runs one scenario on a native Docker bridge and on a weft network, and compares the API responses.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import path from "node:path";
import { repositoryDir } from "../../../support/fixture-file.ts";
import { DockerApi } from "../../../support/peers/docker-api.ts";
import { type DockerFixture, type DockerTests, serve } from "./docker-fixture.ts";

/** API fields that are expected to differ, each with a phrase that engines.md must contain. */
const knownDifferences: readonly (readonly [RegExp, string])[] = [
  [/^network\.(Driver|IPAM\.Driver)$/, "driver: weft"],
  [
    /^(published|all)\.(listed|inspected)\.(NetworkSettings\.)?Networks\.app\.(IPv6)?Gateway$/,
    "has no `Gateway`",
  ],
  [/^(published|all)\.(interfaces|routes|stats)/, "a second interface"],
  [/^exposed\.inspected\.Ports/, "list-exposed-ports"],
  [/^exposed\.listed\.Ports/, "list-exposed-ports"],
  [/\.hosts$/, "::ffff:"],
];

/** `docker run` options, by container name. */
const containers = {
  plain: "--network-alias www --hostname myhost",
  chosen: "--ip 10.66.0.99 --ip6 fd66::99 --mac-address 02:11:22:33:44:55",
  published: "-p 8080:80 -p 127.0.0.1:8053:53/udp",
  all: "--expose 80 -P",
  exposed: "--expose 80",
};

/** Runs the containers on a new network and returns Docker's API responses, with random values masked. */
async function observe({ sh, nodes: [one] }: DockerFixture, driver: string): Promise<Map<string, string>> {
  const api = new DockerApi(`/proc/${one.pid}/root/run/docker.sock`);
  const subnets = "--subnet 10.66.0.0/24 --gateway 10.66.0.1 --ipv6 --subnet fd66::/64 --gateway fd66::1";
  await sh(`docker network create ${driver} ${subnets} app`);
  const seen: Record<string, unknown> = {};
  for (const [name, options] of Object.entries(containers)) {
    await sh(`docker run --detach --name ${name} --network app ${options} ${serve}`);
    const [listed] =
      await api.get<{ Ports: object[]; NetworkSettings: object }[]>("/containers/json?limit=1");
    const { NetworkSettings } = await api.get<{ NetworkSettings: object }>(`/containers/${name}/json`);
    const { networks } = await api.get<{ networks: object }>(`/containers/${name}/stats?stream=0&one-shot=1`);
    const inside = (command: string) => sh(`docker exec ${name} ${command}`);
    seen[name] = {
      listed: {
        Ports: listed?.Ports.map((port) => JSON.stringify(port)).sort(),
        NetworkSettings: listed?.NetworkSettings,
      },
      inspected: NetworkSettings,
      stats: Object.keys(networks).join(),
      interfaces: await inside("ip -o address | grep -v fe80 | cut -d ' ' -f 2-9"),
      routes: await inside("sh -c 'ip route; ip -6 route' | grep -v '^fe80\\|^multicast' | sort"),
      hosts: await inside("cat /etc/hosts"),
      resolver: await inside("grep -v '^#' /etc/resolv.conf"),
    };
  }
  const { Containers, ...network } = await api.get<{ Containers: Record<string, { Name: string }> }>(
    "/networks/app",
  );
  seen.network = {
    ...network,
    Created: "",
    Containers: Object.fromEntries(Object.values(Containers).map((one) => [one.Name, one])),
  };
  api.close();
  await sh(`docker rm --force ${Object.keys(containers).join(" ")}; docker network rm app`);
  return new Map(leavesOf(seen, ""));
}

function leavesOf(value: unknown, field: string): (readonly [string, string])[] {
  if (typeof value === "object" && value !== null && Object.keys(value).length > 0)
    return Object.entries(value).flatMap(([key, inner]) =>
      leavesOf(inner, field === "" ? key : `${field}.${key}`),
    );
  const text = (JSON.stringify(value) ?? "")
    .replaceAll(/\b[0-9a-f]{64}\b|(?<=\b|\\t)[0-9a-f]{12}\b/g, "ID")
    .replaceAll(/(?!02:11:22)\b([0-9a-f]{2}:){5}[0-9a-f]{2}/g, "MAC")
    .replaceAll(/\b(32|49)\d{3}\b/g, "PORT");
  return [[field, text]];
}

export const comparisonTests: DockerTests = {
  async "the API reports the same data for a weft network as for a native bridge"(fixture) {
    const native = await observe(fixture, "--driver bridge");
    const onWeft = await observe(fixture, "--driver weft --ipam-driver weft");
    const unknown = [...new Set([...native.keys(), ...onWeft.keys()])]
      .filter((field) => native.get(field) !== onWeft.get(field))
      .filter((field) => !knownDifferences.some(([pattern]) => pattern.test(field)))
      .map((field) => `${field}: ${native.get(field)} on Docker's bridge, ${onWeft.get(field)} on weft's`);
    assert.deepEqual(unknown, []);
    assert.match(onWeft.get("published.inspected.Ports.80/tcp.0.HostPort") ?? "", /8080/);
    const page = readFileSync(path.join(repositoryDir(), "docs/reference/engines.md"), "utf8");
    for (const [, phrase] of knownDifferences)
      assert.ok(page.includes(phrase), `docs/reference/engines.md doesn't mention: ${phrase}`);
  },
};
