// Usage: npm run bench [-- OPTIONS]. By default, runs every benchmark and prints tables.
// --json: print JSON instead
// --sizes 10: network counts for the control plane benchmark
// --only networks,ports: run only these benchmarks
// --rounds 9: rounds per comparison (default 5)
// --modes tcp,http: kinds of traffic for the packet path benchmark (default: all)
// --sandboxes 500: containers to run in the daemon benchmark (default 2000)

import { parseArgs } from "node:util";
import { attempts, attemptsPart } from "./attempts.ts";
import { clusterGossip, clusterGossipPart, clusterGossipTable } from "./cluster-gossip.ts";
import {
  type ClusterScaleFigures,
  clusterScaleTable,
  manyNetworks,
  manyNetworksPart,
  manyNodes,
  manyNodesPart,
} from "./cluster-scale.ts";
import { commands, commandsPart } from "./commands.ts";
import { conflictProbe, conflictProbePart, conflictProbeTable } from "./conflict-probe.ts";
import { type ControlPlaneFigures, controlPlane } from "./control-plane.ts";
import { daemonFigures, daemonPart } from "./daemon/daemon.ts";
import { daemonTable } from "./daemon/figures.ts";
import { dockerNetworks, dockerNetworksPart } from "./docker-networks.ts";
import {
  encryptedIdleCost,
  encryptionIdlePart,
  encryptionPeersPart,
  manyPeersIdleCost,
} from "./encryption/idle-workers.ts";
import { encryptedThroughput, encryptionPart } from "./encryption/throughput.ts";
import { idleCost, idlePart } from "./idle.ts";
import { images, imagesPart } from "./images.ts";
import { largeCluster, largeClusterParts } from "./large-cluster/large-cluster.ts";
import { placement, placementPart } from "./large-cluster/placement.ts";
import { idleTraffic, idleTrafficPart, taskRace, taskRacePart } from "./large-cluster/task-race.ts";
import { logs, logsPart } from "./logs.ts";
import { managersPart, severalManagers } from "./managers.ts";
import type { Timing } from "./measure.ts";
import { outages, outagesPart } from "./outages.ts";
import { overlay, overlayPart } from "./overlay/overlay.ts";
import { packetPath, packetPathPart } from "./packet-path/packet-path.ts";
import { packetPathTables } from "./packet-path/tables.ts";
import { allModes } from "./packet-path/timer.ts";
import { compare, comparisonParts } from "./peers/compare.ts";
import { comparisonTable } from "./peers/table.ts";
import { podmanNetworks, podmanNetworksPart } from "./podman-networks.ts";
import { portForward, portForwardPart } from "./port-forward.ts";
import { portScalePart, portScaleTable } from "./port-scale/port-scale.ts";
import { publishing } from "./port-scale/publishing.ts";
import { remoteEndpoints, remoteEndpointsPart, remoteEndpointsTable } from "./remote-endpoints.ts";
import { rollouts, rolloutsPart } from "./rollouts.ts";
import { servicesTable } from "./services/figure.ts";
import { serviceFigures, serviceParts } from "./services/services.ts";
import { shipping, shippingPart } from "./shipping.ts";
import { statusCost, statusPart } from "./status.ts";
import { tracePart, traces } from "./trace.ts";
import { volumeCopy, volumeCopyPart } from "./volume-copy.ts";

/** The benchmark names accepted by `--only`. */
const allParts = [
  "control-plane",
  conflictProbePart,
  ...comparisonParts,
  packetPathPart,
  overlayPart,
  dockerNetworksPart,
  podmanNetworksPart,
  imagesPart,
  remoteEndpointsPart,
  ...serviceParts,
  portScalePart,
  daemonPart,
  clusterGossipPart,
  manyNodesPart,
  manyNetworksPart,
  managersPart,
  placementPart,
  taskRacePart,
  idleTrafficPart,
  idlePart,
  encryptionPart,
  encryptionIdlePart,
  encryptionPeersPart,
  outagesPart,
  rolloutsPart,
  shippingPart,
  ...Object.values(largeClusterParts),
  tracePart,
  statusPart,
  commandsPart,
  logsPart,
  attemptsPart,
  portForwardPart,
  volumeCopyPart,
];

// NODE_EXTRA_CA_CERTS makes Node load hundreds of certificates at startup, adding 80 ms per command.
delete process.env.NODE_EXTRA_CA_CERTS;

const { values } = parseArgs({
  options: {
    json: { type: "boolean", default: false },
    sizes: { type: "string", default: "10,1000" },
    only: { type: "string", default: allParts.join(",") },
    rounds: { type: "string", default: "5" },
    modes: { type: "string", default: allModes.join(",") },
    sandboxes: { type: "string", default: "2000" },
  },
});
const parts = new Set(values.only.split(","));
const unknown = [...parts].filter((part) => !allParts.includes(part));
if (unknown.length > 0)
  throw new RangeError(`unknown benchmark ${unknown.join(", ")}: --only takes ${allParts.join(", ")}`);
const rounds = Number(values.rounds);
if (!Number.isInteger(rounds) || rounds < 1)
  throw new RangeError(`--rounds ${values.rounds}: expected a positive integer`);
const modeNames = new Set(values.modes.split(","));
const modes = allModes.filter((mode) => modeNames.has(mode));
if (modes.length < modeNames.size)
  throw new RangeError(`--modes ${values.modes}: expected one or more of ${allModes.join(", ")}`);

const ms = (timing: Timing | undefined) =>
  (timing === undefined ? "" : timing.medianMs.toFixed(2)).padStart(9);

/** A create operation should take less than (2 × the kernel baseline) + one durable commit. */
function print({ commit, rows }: ControlPlaneFigures): void {
  console.log(
    `one durable commit of three keys: ${commit.medianMs.toFixed(2)} ms (median of ${commit.runs})\n`,
  );
  console.log(
    `${"median ms".padEnd(50)}${"networks".padStart(9)}${"weft".padStart(9)}${"p95".padStart(9)}${"kernel".padStart(9)}${"2k + c".padStart(9)}`,
  );
  for (const { operation, networks, weft, kernel } of rows) {
    const target = kernel === undefined ? "" : (2 * kernel.medianMs + commit.medianMs).toFixed(2);
    const p95 = weft.p95Ms.toFixed(2).padStart(9);
    console.log(
      `${operation.padEnd(50)}${String(networks).padStart(9)}${ms(weft)}${p95}${ms(kernel)}${target.padStart(9)}`,
    );
  }
  console.log();
}

const control = parts.has("control-plane")
  ? await controlPlane(values.sizes.split(",").map(Number))
  : undefined;
if (control !== undefined && !values.json) print(control);
const probe = parts.has(conflictProbePart) ? await conflictProbe() : undefined;
if (probe !== undefined && !values.json) for (const line of conflictProbeTable(probe)) console.log(line);
const figures = comparisonParts.some((part) => parts.has(part)) ? await compare(parts, rounds) : undefined;
if (figures !== undefined && !values.json) for (const line of comparisonTable(figures)) console.log(line);
const packets = parts.has(packetPathPart) ? await packetPath(modes, rounds) : undefined;
if (packets !== undefined && !values.json) for (const line of packetPathTables(packets)) console.log(line);
const hosts = parts.has(overlayPart) ? await overlay(rounds) : undefined;
if (hosts !== undefined && !values.json) for (const line of comparisonTable(hosts)) console.log(line);
const engines = parts.has(dockerNetworksPart) ? await dockerNetworks(rounds) : undefined;
if (engines !== undefined && !values.json) for (const line of comparisonTable(engines)) console.log(line);
const podman = parts.has(podmanNetworksPart) ? await podmanNetworks(rounds) : undefined;
if (podman !== undefined && !values.json) for (const line of comparisonTable(podman)) console.log(line);
const pulled = parts.has(imagesPart) ? await images(rounds) : undefined;
if (pulled !== undefined && !values.json) for (const line of comparisonTable(pulled)) console.log(line);
const remotes = parts.has(remoteEndpointsPart) ? await remoteEndpoints() : undefined;
if (remotes !== undefined && !values.json)
  for (const line of remoteEndpointsTable(remotes)) console.log(line);
const services = await serviceFigures(parts, rounds);
if (!values.json) for (const line of servicesTable(services)) console.log(line);
const scale = parts.has(portScalePart) ? await publishing(rounds) : undefined;
if (scale !== undefined && !values.json) for (const line of portScaleTable(scale)) console.log(line);
const daemon = parts.has(daemonPart) ? await daemonFigures(rounds, Number(values.sandboxes)) : undefined;
if (daemon !== undefined && !values.json) for (const line of daemonTable(daemon)) console.log(line);
const spread = parts.has(clusterGossipPart) ? await clusterGossip() : undefined;
if (spread !== undefined && !values.json) for (const line of clusterGossipTable(spread)) console.log(line);
const large: ClusterScaleFigures = {
  ...(parts.has(manyNodesPart) && (await manyNodes())),
  ...(parts.has(manyNetworksPart) && (await manyNetworks())),
  ...(parts.has(tracePart) && (await traces())),
  ...(parts.has(statusPart) && (await statusCost())),
  ...(parts.has(commandsPart) && (await commands(rounds))),
  ...(parts.has(logsPart) && (await logs(rounds))),
  ...(parts.has(attemptsPart) && (await attempts())),
  ...(parts.has(volumeCopyPart) && (await volumeCopy(rounds))),
  ...(parts.has(portForwardPart) && (await portForward())),
  ...(parts.has(managersPart) && (await severalManagers())),
  ...(parts.has(placementPart) && (await placement())),
  ...(parts.has(idleTrafficPart) && (await idleTraffic())),
  ...(parts.has(idlePart) && (await idleCost())),
  ...(parts.has(encryptionPart) && (await encryptedThroughput(rounds))),
  ...(parts.has(encryptionIdlePart) && (await encryptedIdleCost(rounds))),
  ...(parts.has(encryptionPeersPart) && (await manyPeersIdleCost(rounds))),
  ...(parts.has(outagesPart) && (await outages(rounds))),
  ...(parts.has(rolloutsPart) && (await rollouts(rounds))),
  ...(parts.has(shippingPart) && (await shipping(rounds))),
  ...(parts.has(taskRacePart) && (await taskRace(rounds))),
  ...(parts.has(largeClusterParts[1]) && (await largeCluster(1))),
  ...(parts.has(largeClusterParts[3]) && (await largeCluster(3))),
};
if (!values.json) for (const line of clusterScaleTable(large)) console.log(line);
if (values.json) {
  const all = {
    ...control,
    ...(probe && { conflictProbe: probe }),
    ...(figures && { beside: figures }),
    ...(packets && { packetPath: packets }),
    ...(hosts && { overlay: hosts }),
    ...(engines && { dockerNetworks: engines }),
    ...(podman && { podmanNetworks: podman }),
    ...(pulled && { images: pulled }),
    ...(remotes && { remoteEndpoints: remotes }),
    ...(services.length > 0 && { services }),
    ...(scale && { portScale: scale }),
    ...(daemon && { daemon }),
    ...(spread && { clusterGossip: spread }),
    largeClusters: large,
  };
  console.log(JSON.stringify(all, undefined, 2));
}
