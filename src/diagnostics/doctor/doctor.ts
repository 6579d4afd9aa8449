import { existsSync } from "node:fs";
import {
  type Checks,
  defineFindings,
  type Engine,
  type Finding,
  findingOf,
  programFindings,
  runChecks,
} from "../../api/index.ts";
import type { NodeHealth } from "../../cluster/index.ts";
import {
  appArmorState,
  cgroupProblem,
  findBinaries,
  hostSuitsCrun,
  missingControllers,
} from "../../containers/runtime/index.ts";
import { findBinary, inspectProgram, ociRuntime, programs, unlessError } from "../../core/index.ts";
import type { Publisher } from "../../engines/index.ts";
import { unaddedEngineFindings } from "../../engines/index.ts";
import type { Feature, HostFacts } from "../../linux/facts/index.ts";
import type { Controller, HostDrift } from "../../network/cnm/index.ts";
import { addressFindings } from "./address-findings.ts";
import { arpFindings, bridgeRouteFindings } from "./bridge-findings.ts";
import {
  egressFindings,
  linkForwardingFindings,
  nameserverFindings,
  tableFindings,
} from "./connectivity-findings.ts";
import { firewallPortFindings, interfaceRuleFindings } from "./firewall-port-findings.ts";
import { floodFindings } from "./flood-findings.ts";
import { lockedInputFindings } from "./locked-input-findings.ts";
import { overlapFindings, routedSubnets } from "./overlap-findings.ts";
import { portFindings } from "./port-findings.ts";
import { underlayFindings, underlayNetworksOf } from "./underlay-findings.ts";
import { wireguardSupport } from "./wireguard-support.ts";

const finding = defineFindings({
  "kernel-feature/available": () => ["ok", "available"],
  "program/preferred": (a: { path: string; version: string }) => [
    "ok",
    `${a.path}, version ${a.version}, preferred over runc for new containers`,
  ],
  "cgroups/ok": () => ["ok", "writable"],
  "cgroups/no-controller": (a: { missing: string }) => [
    "note",
    `limits are ignored for these missing controllers: ${a.missing}`,
    "on a Raspberry Pi, add cgroup_enable=memory to /boot/firmware/cmdline.txt and reboot. Elsewhere, remove cgroup_disable from the kernel command line, or delegate the controllers to the container that weft runs in",
  ],
  "cgroups/not-mounted": () => ["problem", "not mounted", cgroupAdvice],
  "cgroups/crun-v1": () => [
    "problem",
    "version 1, which some releases of crun do not support",
    "install runc, which weft prefers on cgroup v1",
  ],
  "cgroups/read-only": (a: { path: string }) => ["problem", `${a.path} is not writable`, cgroupAdvice],
  "apparmor/parser-missing": () => [
    "warning",
    "apparmor_parser is missing, so containers run without an AppArmor profile",
    "install the apparmor package",
  ],
  "forwarding/on": () => ["ok", "on"],
  "forwarding/not-needed": () => ["ok", "off"],
  "forwarding/disabled": () => [
    "problem",
    "off",
    "another process disabled forwarding. Run `weft drift --repair` to re-enable it",
  ],
  "forwarding/advertised-route": (a: { links: readonly string[] }) => [
    "note",
    `the default route on ${a.links.join(", ")} comes from router advertisements`,
    "enabling forwarding removes these routes unless accept_ra is 2, so weft sets accept_ra first",
  ],
  "firewall/accepts": () => ["ok", "accepts forwarded packets by default"],
  "firewall/drops": (a: { chain: string }) => [
    "note",
    "drops forwarded packets by default",
    `weft adds a rule to the ${a.chain} chain that accepts weft traffic unless another rule explicitly drops it`,
  ],
  "firewall/locked": () => [
    "warning",
    "drops forwarded packets by default, and has locked its table, so weft can't allow container traffic",
    "for firewalld, set NftablesTableOwner=no in /etc/firewalld/firewalld.conf and restart it. Otherwise, accept the mark 0x1000000/0x1000000 in this chain",
  ],
  "firewall/legacy-iptables": () => [
    "warning",
    "iptables-legacy is in use, and weft cannot read its rules",
    "switch to iptables-nft (update-alternatives --set iptables /usr/sbin/iptables-nft), or accept the mark 0x1000000/0x1000000 at the end of FORWARD. In a cluster, also run `iptables-legacy -I INPUT -i weft-wg -j ACCEPT`, and save the rules",
  ],
  "bridge-netfilter/off": () => ["ok", "off"],
  "bridge-netfilter/on": () => [
    "note",
    "on: traffic between containers on the same network goes through the host firewall",
    "this reduces throughput, so weft disables it unless other software needs it",
  ],
  "port-conflict/port-taken": (a: { usedBy: readonly string[] }) => [
    "problem",
    `another process is bound to the port published by ${a.usedBy.join(", ")}. It receives no traffic, but connections that need the weft proxy are refused`,
    "find the process with `ss -ltunp` and stop it, and weft will reclaim the port",
  ],
  "drift/none": () => ["ok", "the host matches the desired state"],
  "drift/detected": (a: { count: number }) => [
    "problem",
    `${a.count} ${a.count === 1 ? "object differs" : "objects differ"} from the desired state`,
    "run `weft drift` to list them, or `weft drift --repair` to repair them",
  ],
});

const cgroupAdvice =
  "mount cgroups with `mount -t cgroup2 cgroup2 /sys/fs/cgroup`, or run weft in an environment with writable cgroups";

/** What {@link diagnose} needs from a daemon. */
export interface DaemonState {
  readonly controller: Controller;
  /** The name servers in the daemon's configuration. */
  readonly dns: readonly string[];
  readonly usedByOthers: () => NodeHealth["usedByOthers"];
  /** Findings on whether the host can resolve container names on exposed networks. */
  readonly names: () => Promise<readonly Finding[]>;
  readonly engines: () => Promise<readonly Engine[]>;
  /** Docker's running containers. */
  readonly docker: () => Promise<readonly Publisher[]>;
}

/** Examines the host and, if the daemon is running, how its networks fit in. See also known-findings.ts. */
export async function diagnose(facts: HostFacts, daemon?: DaemonState): Promise<readonly Finding[]> {
  const forwards =
    daemon?.controller.networks().some(({ driver }) => driver === "bridge" || driver === "overlay") ?? false;
  return runChecks({
    kernel: () => facts.features().map(featureFinding),
    cgroups: runtimeFindings,
    crun: () => crunFindings(hostSuitsCrun()),
    "default route": () => egressFindings(facts),
    "upstream DNS": () =>
      nameserverFindings(facts, daemon?.dns ?? [], routedSubnets(daemon?.controller.networks() ?? [])),
    forwarding: () => forwardingFindings(facts, forwards),
    "interface forwarding": () => (forwards ? linkForwardingFindings(facts) : []),
    firewall: () => firewallFindings(facts),
    "forward rules": () => interfaceRuleFindings(facts),
    "tunnel firewall": () => lockedInputFindings(facts),
    "bridge netfilter": () => bridgeNetfilterFindings(facts),
    "kernel tables": () => tableFindings(facts),
    ...(daemon === undefined ? { underlay: () => underlayFindings(facts, []) } : daemonChecks(facts, daemon)),
  });
}

function daemonChecks(
  facts: HostFacts,
  { controller, dns, usedByOthers, names, engines, docker }: DaemonState,
): Checks {
  const subnets = routedSubnets(controller.networks());
  const links = () => facts.hostSubnets().flatMap(({ link }) => link ?? []);
  return {
    programs: programFindings, // without a daemon, the CLI runs this check
    "other engines": async () => unaddedEngineFindings(await engines(), links()),
    addresses: () => addressFindings(facts, controller),
    subnets: () => overlapFindings(facts, subnets, dns, usedByOthers()),
    routes: () => bridgeRouteFindings(facts, subnets),
    ARP: () => arpFindings(facts, subnets),
    "host DNS": names,
    flooding: () => floodFindings(facts, controller),
    "published ports": () => portFindings(facts, controller.sandboxes()),
    "host firewall": async () => firewallPortFindings(controller, await docker()),
    underlay: () => underlayFindings(facts, underlayNetworksOf(controller)),
  };
}

const missingLevels = { essential: "problem", major: "warning", optional: "note" } as const;

function featureFinding(feature: Feature): Finding {
  const { name, available, importance, module, neededFor, advice, error } = feature;
  if (available) return finding("kernel-feature/available", name);
  if (name === "WireGuard")
    return wireguardSupport(feature, findBinary(programs.wireguardGo.binary), existsSync("/dev/net/tun"));
  const text = [missingLevels[importance], `missing; needed for ${neededFor}`, advice] as const;
  return findingOf("kernel-feature/missing", name, { module, neededFor, error }, text);
}

/** Reports crun if it takes precedence over the default runtime, which programFindings() reports. */
export async function crunFindings(suitsHost: boolean): Promise<readonly Finding[]> {
  if (!suitsHost || ociRuntime() === programs.crun) return [];
  const status = await inspectProgram(programs.crun);
  return status.state === "ok" ? [finding("program/preferred", "crun", status)] : [];
}

/** Checks that cgroups and AppArmor are set up for `weft run`. */
function runtimeFindings(): readonly Finding[] {
  const binaries = unlessError("RUNTIME_MISSING", findBinaries);
  if (binaries === undefined) return []; // reported by programFindings()
  const problem = cgroupProblem(binaries);
  return [cgroupFinding(problem), ...appArmorFindings()];
}

function cgroupFinding(problem: ReturnType<typeof cgroupProblem>): Finding {
  if (problem?.kind === "read-only") return finding("cgroups/read-only", "", { path: problem.path });
  if (problem !== undefined) return finding(`cgroups/${problem.kind}`);
  const missing = missingControllers().join(", ");
  return missing === "" ? finding("cgroups/ok") : finding("cgroups/no-controller", "", { missing });
}

function appArmorFindings(): readonly Finding[] {
  const { isEnabled, parser } = appArmorState();
  if (!isEnabled || parser !== undefined) return [];
  return [finding("apparmor/parser-missing")];
}

function forwardingFindings(
  facts: Pick<HostFacts, "sysctl" | "linksWithAdvertisedRoute">,
  forwards: boolean,
): readonly Finding[] {
  const isOn = (key: string) => (facts.sysctl(key) ?? "0") !== "0";
  const ipv4 = isOn("net/ipv4/ip_forward");
  const routes = facts.linksWithAdvertisedRoute();
  const off = forwards ? "forwarding/disabled" : "forwarding/not-needed";
  const findings = [finding(ipv4 ? "forwarding/on" : off, "IPv4")];
  if (routes.length === 0) return findings;
  findings.push(finding("forwarding/advertised-route", "IPv6", { links: routes }));
  return findings;
}

function firewallFindings(
  facts: Pick<HostFacts, "foreignForwardChains" | "usesLegacyIptables">,
): readonly Finding[] {
  const findings = facts
    .foreignForwardChains()
    .map(({ family, table, chain, acceptIn, isLocked }): Finding => {
      const subject = `${family} ${table} ${chain}`;
      if (acceptIn === undefined) return finding("firewall/accepts", subject);
      if (isLocked) return finding("firewall/locked", subject);
      return finding("firewall/drops", subject, { chain: acceptIn });
    });
  if (!facts.usesLegacyIptables()) return findings;
  return [...findings, finding("firewall/legacy-iptables", "iptables-legacy")];
}

function bridgeNetfilterFindings(facts: Pick<HostFacts, "sysctl">): readonly Finding[] {
  const value = facts.sysctl("net/bridge/bridge-nf-call-iptables");
  if (value === undefined) return []; // reported as a missing kernel feature
  return [finding(value === "1" ? "bridge-netfilter/on" : "bridge-netfilter/off")];
}

export function driftFindings(drifts: readonly HostDrift[]): readonly Finding[] {
  const taken = drifts.filter(({ drift }) => drift === "port-taken");
  const others = drifts.length - taken.length;
  return [
    ...taken.map(({ identity, usedBy }) => finding("port-conflict/port-taken", identity, { usedBy })),
    others === 0 ? finding("drift/none") : finding("drift/detected", "", { count: others }),
  ];
}
