import { until } from "../../e2e/until.ts";
import { farAddresses, hostAddresses, outsideAddresses } from "../../e2e/uplink.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { queryFor } from "./dns-messages.ts";
import type { PathScenario } from "./scenario.ts";
import { serverPort, type Topology } from "./topology.ts";

const [web, old, plain] = ["10.1.0.2", "10.2.0.2", "10.4.0.2"];
/** Host ports published for `web` (dual-stack) and `old` (IPv4 only). */
const [webPort, oldPort] = [8080, 8081];
const resolver = ["127.0.0.11", 53] as const;

const inSandbox: Pick<PathScenario, "to" | "ends" | "from"> = {
  from: "shop",
  to: [web, serverPort],
  ends: "replied",
};
const fromNeighbor: Pick<PathScenario, "to" | "ends" | "from"> = {
  from: "neighbor",
  to: [hostAddresses.ipv4, webPort],
  ends: "replied",
};

/** Adds a third-party firewall with the common drop policy on `FORWARD`. */
async function addFirewall({ host: { netns } }: Topology): Promise<void> {
  netns.exec("nft", "add table ip filter");
  netns.exec("nft", "add chain ip filter FORWARD { type filter hook forward priority filter; policy drop; }");
  await until("weft inserts its accept rule", () =>
    netns.exec("nft", "list table ip filter").includes("accept"),
  );
}

async function addUserRule({ host: { netns } }: Topology): Promise<void> {
  await runProgram(netns.path, "nft", [
    "add",
    "rule",
    "inet",
    "weft",
    "user",
    "ip",
    "saddr",
    outsideAddresses.ipv4,
    "drop",
  ]);
}

/** Attaches the external machine `far` to bridge lan0, with an address and a route on that subnet. */
async function addUplink({ host: { netns, far } }: Topology): Promise<void> {
  netns.exec("ip", "link", "add", "up2", "type", "veth", "peer", "name", "wire2", "netns", far.path);
  far.exec("ip", "address", "add", "10.5.0.9/24", "dev", "wire2");
  far.exec("ip", "link", "set", "wire2", "up");
  far.exec("ip", "route", "replace", `${outsideAddresses.ipv4}/32`, "via", "10.5.0.1");
  netns.exec("ip", "link", "set", "up2", "master", "lan0", "up");
  await until("weft detects the new bridge port", () =>
    netns.exec("nft", "list", "tables").includes("bridge weft"),
  );
}

/** The scenarios shown in docs/internals/packet-path.md, in execution order. */
export const scenarios = {
  "same bridge": { ...inSandbox, bridgeNetfilter: false },
  "same bridge, br_netfilter": inSandbox,
  "other network": { from: "shop", to: [old, serverPort], ends: "dropped" },
  egress: { from: "shop", to: [outsideAddresses.ipv4, serverPort], ends: "replied" },
  "published port": fromNeighbor,
  "published port, IPv6": { ...fromNeighbor, to: [hostAddresses.ipv6, webPort] },
  "published port, proxy": { ...fromNeighbor, to: [hostAddresses.ipv6, oldPort] },
  "host, own address": { from: "host", to: [hostAddresses.ipv4, webPort], ends: "replied" },
  "host, 127.0.0.1": { from: "host", to: ["127.0.0.1", webPort], ends: "replied" },
  "host, ::1": { from: "host", to: ["::1", webPort], ends: "replied" },
  "own published port": { from: "web", to: [hostAddresses.ipv4, webPort], ends: "replied" },
  "published port, other network": { from: "old", to: [hostAddresses.ipv4, webPort], ends: "replied" },
  "into a subnet": { ...fromNeighbor, to: [web, serverPort], ends: "dropped" },
  "routed network": { ...fromNeighbor, to: [plain, serverPort] },
  "internal, egress": { from: "vault", to: [outsideAddresses.ipv4, serverPort], ends: "dropped" },
  "internal, published port": { from: "vault", to: ["10.3.0.1", webPort], ends: "dropped" },
  "own name": { from: "shop", to: resolver, message: queryFor("web"), ends: "replied" },
  "other name": { from: "shop", to: resolver, message: queryFor("www.example.org"), ends: "replied" },
  foreign: { from: "neighbor", to: [farAddresses.ipv4, serverPort], ends: "dropped" },
  "from the LAN": { from: "far", to: ["10.5.0.2", serverPort], ends: "replied", before: addUplink },
  "past the LAN": { from: "far", to: [outsideAddresses.ipv4, serverPort], ends: "dropped" },
  "other firewall": { ...fromNeighbor, before: addFirewall },
  "user's rule": { ...fromNeighbor, ends: "dropped", before: addUserRule },
} as const satisfies Readonly<Record<string, PathScenario>>;
