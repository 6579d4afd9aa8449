import { checkOf, type Engine, type Finding } from "../../api/index.ts";
import type { NodeHealth } from "../../cluster/index.ts";
import {
  appArmorState,
  cgroupProblem,
  findBinaries,
  type RuntimeBinaries,
} from "../../containers/runtime/index.ts";
import { type FailingJob, findBinary, isWeftError, messageOf } from "../../core/index.ts";
import { freeBytes } from "../../core/store/index.ts";
import { engineFindings } from "../../engines/index.ts";
import type { Feature, HostFacts } from "../../linux/facts/index.ts";
import { type Controller, type HostDrift, offenseMinutes } from "../../network/cnm/index.ts";
import { addressFindings } from "./address-findings.ts";
import { arpFindings, bridgeRouteFindings } from "./bridge-findings.ts";
import { clusterFindings } from "./cluster-findings.ts";
import {
  egressFindings,
  linkForwardingFindings,
  nameserverFindings,
  tableFindings,
} from "./connectivity-findings.ts";
import { floodFindings } from "./flood-findings.ts";
import { shadowedNameFindings } from "./name-findings.ts";
import { overlapFindings, routedSubnets } from "./overlap-findings.ts";
import { portFindings } from "./port-findings.ts";
import { underlayFindings, underlayNetworksOf } from "./underlay-findings.ts";

/** The daemon state that {@link diagnose} checks. */
export interface DaemonState {
  readonly controller: Controller;
  /** The name servers in the daemon's configuration. */
  readonly dns: readonly string[];
  /** The daemon's data directory. */
  readonly root: string;
  /** Undefined if the host isn't in a cluster. */
  readonly cluster: NodeHealth | undefined;
  /** The result of checkTraffic(). */
  readonly traffic: readonly Finding[];
  /** Findings for exposed networks. */
  readonly names: readonly Finding[];
  readonly engines: readonly Engine[];
  readonly jobs: readonly FailingJob[];
}

/** Runs the `weft doctor` checks on the host and, if the daemon is running, on its networks. */
export async function diagnose(facts: HostFacts, daemon?: DaemonState): Promise<readonly Finding[]> {
  const forwards =
    daemon?.controller.networks().some(({ driver }) => driver === "bridge" || driver === "overlay") ?? false;
  return [
    ...facts.features().map(featureFinding),
    ...runtimeFindings(),
    imageFinding(),
    ...egressFindings(facts),
    ...(await nameserverFindings(
      facts,
      daemon?.dns ?? [],
      routedSubnets(daemon?.controller.networks() ?? []),
    )),
    ...forwardingFindings(facts, forwards),
    ...(forwards ? linkForwardingFindings(facts) : []),
    ...firewallFindings(facts),
    bridgeNetfilterFinding(facts),
    ...tableFindings(facts),
    ...(daemon === undefined ? underlayFindings(facts, []) : await daemonFindings(facts, daemon)),
  ];
}

async function daemonFindings(
  facts: HostFacts,
  { controller, dns, root, cluster, traffic, names, engines, jobs }: DaemonState,
): Promise<readonly Finding[]> {
  const subnets = routedSubnets(controller.networks());
  return [
    ...diskFindings(root),
    ...(cluster === undefined ? [] : clusterFindings(cluster)),
    ...traffic,
    ...engines.flatMap(engineFindings),
    ...jobs.map(jobFinding),
    ...(await addressFindings(facts, controller)),
    ...overlapFindings(facts, subnets, dns, cluster?.usedByOthers ?? []),
    ...bridgeRouteFindings(facts, subnets),
    ...arpFindings(facts, subnets),
    ...shadowedNameFindings(controller),
    ...names,
    ...floodFindings(facts, controller),
    ...controller.connectionLimit.offenders().map(offenderFinding),
    ...controller.policies.gaps().map(({ network, level, text, advice }) => ({
      ...checkOf("policies", network),
      Level: level,
      Found: text,
      Advice: advice,
    })),
    ...portFindings(facts, controller.sandboxes()),
    ...underlayFindings(facts, underlayNetworksOf(controller)),
    ...driftFindings(await controller.drift()),
  ];
}

function offenderFinding(name: string): Finding {
  return {
    ...checkOf("connection-limit"),
    Level: "warning",
    Found: `new connections from ${name} were blocked in the last ${offenseMinutes} minutes because the conntrack table was nearly full`,
    Advice: "check its traffic with weft flows; if it is legitimate, raise net.netfilter.nf_conntrack_max",
  };
}

function jobFinding({ component, name, error }: FailingJob): Finding {
  const Advice = "fix the reported error, and weft will retry automatically";
  const check =
    component === "cluster" ? checkOf("cluster-job", name) : checkOf("job", `${component}: ${name}`);
  return { ...check, Level: "problem", Found: messageOf(error), Advice };
}

function featureFinding({ name, available, module, neededFor }: Feature): Finding {
  const check = checkOf("kernel-feature", name);
  if (available) return { ...check, Level: "ok", Found: "available", Advice: "" };
  return {
    ...check,
    Level: "note",
    Found: `missing; needed for ${neededFor}`,
    Advice: `load the ${module} module, or use a kernel that includes it`,
  };
}

/** Checks for the binaries that `weft run` needs. External namespaces work without them. */
function runtimeFindings(): readonly Finding[] {
  const check = checkOf("runtime");
  let programs: RuntimeBinaries;
  try {
    programs = findBinaries();
  } catch (error) {
    if (!isWeftError(error, "RUNTIME_MISSING")) throw error;
    const Found = "containers cannot run, but networking for existing namespaces still works";
    return [{ ...check, Level: "warning", Found, Advice: messageOf(error) }];
  }
  const problem = cgroupProblem(programs);
  return [
    { ...check, Level: "ok", Found: `${programs.runtime}, ${programs.monitor}`, Advice: "" },
    problem === undefined
      ? { ...checkOf("cgroups"), Level: "ok", Found: "writable", Advice: "" }
      : { ...checkOf("cgroups"), Level: "problem", ...problem },
    ...appArmorFindings(),
  ];
}

function appArmorFindings(): readonly Finding[] {
  const { isEnabled, parser } = appArmorState();
  if (!isEnabled || parser !== undefined) return [];
  const Found = "apparmor_parser is missing, so containers run without an AppArmor profile";
  return [{ ...checkOf("apparmor"), Level: "warning", Found, Advice: "install the apparmor package" }];
}

function imageFinding(): Finding {
  const Found = findBinary("skopeo");
  if (Found !== undefined) return { ...checkOf("images"), Level: "ok", Found, Advice: "" };
  return {
    ...checkOf("images"),
    Level: "note",
    Found: "skopeo is missing, so only Docker or Podman can run images here",
    Advice: "install skopeo (on Debian: `apt-get install skopeo`)",
  };
}

function forwardingFindings(
  facts: Pick<HostFacts, "sysctl" | "linksWithAdvertisedRoute">,
  forwards: boolean,
): readonly Finding[] {
  const isOn = (key: string) => (facts.sysctl(key) ?? "0") !== "0";
  const ipv4 = isOn("net/ipv4/ip_forward");
  const routes = facts.linksWithAdvertisedRoute();
  const findings: Finding[] = [
    {
      ...checkOf("forwarding", "IPv4"),
      Level: ipv4 || !forwards ? "ok" : "problem",
      Found: ipv4 ? "on" : "off",
      Advice:
        ipv4 || !forwards
          ? ""
          : "another process disabled forwarding. Run `weft drift --repair` to re-enable it",
    },
  ];
  if (routes.length === 0) return findings;
  findings.push({
    ...checkOf("forwarding", "IPv6"),
    Level: "note",
    Found: `the default route on ${routes.join(", ")} comes from router advertisements`,
    Advice: "enabling forwarding removes these routes unless accept_ra is 2, so weft sets accept_ra first",
  });
  return findings;
}

function firewallFindings(
  facts: Pick<HostFacts, "foreignForwardChains" | "usesLegacyIptables">,
): readonly Finding[] {
  const findings = facts.foreignForwardChains().map(({ family, table, chain, acceptIn }): Finding => {
    const check = checkOf("firewall", `${family} ${table} ${chain}`);
    if (acceptIn === undefined)
      return {
        ...check,
        Level: "ok",
        Found: "accepts forwarded packets by default",
        Advice: "",
      };
    return {
      ...check,
      Level: "note",
      Found: "drops forwarded packets by default",
      Advice: `weft adds a rule to the ${acceptIn} chain that accepts weft traffic unless another rule explicitly drops it`,
    };
  });
  if (!facts.usesLegacyIptables()) return findings;
  return [
    ...findings,
    {
      ...checkOf("firewall", "iptables-legacy"),
      Level: "warning",
      Found: "iptables-legacy is in use, and weft cannot read its rules",
      Advice:
        "switch to iptables-nft (update-alternatives --set iptables /usr/sbin/iptables-nft), or accept the mark 0x1000000/0x1000000 at the end of FORWARD",
    },
  ];
}

function bridgeNetfilterFinding(facts: Pick<HostFacts, "sysctl">): Finding {
  const check = checkOf("bridge-netfilter");
  const value = facts.sysctl("net/bridge/bridge-nf-call-iptables");
  if (value !== "1")
    return { ...check, Level: "ok", Found: value === undefined ? "not loaded" : "off", Advice: "" };
  return {
    ...check,
    Level: "note",
    Found: "on: traffic between containers on the same network goes through the host firewall",
    Advice: "this reduces throughput, so weft disables it unless other software needs it",
  };
}

/** Free disk space below which weft may soon start rejecting changes. */
const minFreeBytes = 64 * 1024 * 1024;

function diskFindings(root: string): readonly Finding[] {
  const free = freeBytes(root);
  if (free >= minFreeBytes) return [];
  return [
    {
      ...checkOf("disk"),
      Level: "problem",
      Found: `only ${Math.floor(Math.max(0, free) / 1024 / 1024)} MB free in ${root}. Creating resources will fail once the disk is full`,
      Advice: "free up disk space",
    },
  ];
}

function driftFindings(drifts: readonly HostDrift[]): readonly Finding[] {
  const taken = drifts.filter(({ drift }) => drift === "port taken");
  const others = drifts.length - taken.length;
  return [
    ...taken.map(
      ({ identity, usedBy }): Finding => ({
        ...checkOf("port-conflict", identity),
        Level: "problem",
        Found: `another process is bound to the port published by ${usedBy.join(", ")}. It receives no traffic, but connections that need the weft proxy are refused`,
        Advice: "find the process with `ss -ltunp` and stop it, and weft will reclaim the port",
      }),
    ),
    others === 0
      ? { ...checkOf("drift"), Level: "ok", Found: "the host matches the desired state", Advice: "" }
      : {
          ...checkOf("drift"),
          Level: "problem",
          Found: `${others} objects differ from the desired state`,
          Advice: "run `weft drift` to list them, or `weft drift --repair` to repair them",
        },
  ];
}
