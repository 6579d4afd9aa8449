import { longestMessage } from "../../../cluster/index.ts";
import type { Sandbox } from "../../../cnm/index.ts";
import { addressPart, compact, familyOf, type IpAddress, messageOf, within } from "../../../core/index.ts";
import { tunnelPorts } from "../../../drivers/index.ts";
import { isUnspecified } from "../../../ports/index.ts";
import { most, type NodeReport, type Owner, type Place, type Sighting } from "../evidence.ts";
import type { ReportRequest, Round } from "../questions.ts";
import { rulingsOf } from "./rulings.ts";
import { meshProxyTarget, meshServicesAt, servicesAt, type TraceParts } from "./trace-parts.ts";
import { hostEndOf, type PlaceToWatch, WatchedPlace } from "./watched-place.ts";

/** How long a report waits for the drift check. */
const driftMs = 400;

/** Traces one round of probes on this node, in the host and in any container they may reach. */
export class NodeWatch {
  readonly #parts: TraceParts;
  readonly #round: Round;
  readonly #host: WatchedPlace;
  /** Each container with its tracer, or the error that prevented tracing it. */
  readonly #containers: readonly (readonly [PlaceToWatch, WatchedPlace | string])[];

  /** Throws KernelError if the host namespace can't be traced. */
  constructor(parts: TraceParts, round: Round) {
    const port = parts.node.records.fabric?.dataPort;
    const sandboxes = sandboxesOnTheWay(parts, round).map((sandbox) => placeOf(parts, sandbox));
    this.#parts = parts;
    this.#round = round;
    this.#host = new WatchedPlace(
      { container: "", endpoints: [], netns: parts.hostNetns },
      round,
      port === undefined ? undefined : tunnelPorts(port),
    );
    this.#containers = sandboxes.map((place) => [
      place,
      orReason(() => new WatchedPlace(place, round, undefined)),
    ]);
  }

  /** Returns everything this node observed. Throws KernelError. */
  async report(request: ReportRequest): Promise<NodeReport> {
    const hostLinks = this.#host.links();
    const hostSightings = this.#host.sightings(hostLinks, request);
    const containers = this.#containers.map(([place, watched]) => {
      const look = (one: WatchedPlace, links = one.links()) => ({
        watched: one,
        links,
        sightings: one.sightings(links, request),
      });
      return { place, seen: typeof watched === "string" ? watched : orReason(() => look(watched)) };
    });
    const seen = containers.flatMap((one) => (typeof one.seen === "string" ? [] : one.seen));
    const sightings = [...hostSightings, ...seen.flatMap((one) => one.sightings)].filter(
      ({ probe }) => probe !== undefined,
    );
    const addresses = [
      ...new Set([
        ...this.#round.probes.map(({ address }) => address),
        ...sightings.flatMap(({ source, destination }) => [source, destination]),
      ]),
    ];
    const owners = ownersOf(this.#parts, addresses, sightings);
    const { own } = this.#parts.node.records; // a lost packet may have been headed for this node
    const concerns = {
      addresses: [
        ...(own ? [own.vtep, own.address] : []),
        ...addresses,
        ...owners.flatMap(({ vtep }) => vtep ?? []),
      ],
      links: seen.flatMap(({ links }) => links.flatMap((link) => hostEndOf(link, hostLinks) ?? [])),
      networks: containers.flatMap(({ place }) => place.endpoints.map(({ network }) => network)),
      macs: owners.flatMap(({ mac }) => mac ?? []),
    };
    const places = containers.map(({ place, seen: one }) => {
      const described =
        typeof one === "string"
          ? one
          : orReason(() => one.watched.describe(one.sightings, one.links, hostLinks, concerns));
      return typeof described === "string" ? unseenPlace(place, described) : described;
    });
    const rulings = rulingsOf(this.#parts, this.#round, hostSightings);
    return compact({
      places: [this.#host.describe(hostSightings, hostLinks, hostLinks, concerns), ...places],
      owners,
      rulings: rulings.length === 0 ? undefined : rulings,
      meshService: meshServicesAt(
        this.#parts,
        this.#round,
        this.#round.probes.map(({ address }) => address),
      )[0]?.name,
      proxyTarget: proxyTargetOf(this.#parts, this.#round),
      drift: request.hasFailed ? await driftOf(this.#parts) : [],
    });
  }

  /** Deletes the trace tables. Never rejects. */
  async close(): Promise<void> {
    const watches = this.#containers.flatMap(([, watched]) => (typeof watched === "string" ? [] : watched));
    await Promise.all([this.#host, ...watches].map((watched) => watched.close()));
  }
}

/** Returns errors as strings, so that a container exiting midway doesn't abort the trace. */
function orReason<T>(work: () => T): T | string {
  try {
    return work();
  } catch (error) {
    return messageOf(error).slice(0, longestMessage);
  }
}

function unseenPlace({ container, endpoints }: PlaceToWatch, failure: string): Place {
  const nothing = { sightings: [], links: [], routes: [], neighbours: [], fdb: [], counters: [] };
  return { container, endpoints, failure, ...nothing, usesLegacyIptables: false, isConntrackFull: false };
}

/** Returns the source container and those that may receive a probe, most likely first. */
function sandboxesOnTheWay(parts: TraceParts, round: Round): readonly Sandbox[] {
  const { controller, facts, node } = parts;
  const addresses = round.probes.map(({ address }) => address);
  const services = servicesAt(parts, round, addresses).map(({ id }) => id);
  const isToHost = facts.hostAddresses().some(({ address }) => addresses.includes(address));
  const endpointsOf = (sandbox: Sandbox) => sandbox.endpoints().map((endpoint) => endpoint.record());
  const reasons: readonly ((sandbox: Sandbox) => boolean)[] = [
    (sandbox) => round.node === node.questions.own && sandbox.containerId === round.container,
    (sandbox) =>
      endpointsOf(sandbox).some((one) =>
        one.addresses.some(({ address }) => addresses.includes(addressPart(address))),
      ),
    (sandbox) =>
      sandbox
        .ports()
        .some(({ protocol, hostPort }) => protocol === round.protocol && hostPort === round.port),
    (sandbox) =>
      endpointsOf(sandbox).some(
        ({ join }) => join?.backend !== undefined && services.includes(join.backend.service),
      ),
    // Docker publishes ports without telling weft, so any Docker container could own this port.
    (sandbox) => isToHost && sandbox.info().handover === true,
  ];
  const sandboxes = controller.sandboxes().filter((sandbox) => !sandbox.info().hostNetns);
  return [...new Set(reasons.flatMap((reason) => sandboxes.filter(reason)))].slice(0, most.containers);
}

function placeOf({ controller }: TraceParts, sandbox: Sandbox): PlaceToWatch {
  const endpoints = sandbox.endpoints().map((endpoint) => {
    const { name, driver } = controller.network(endpoint.networkId);
    const { macAddress: mac, addresses } = endpoint.record();
    return compact({
      network: name,
      isOverlay: driver === "overlay",
      isOnParent: driver === "macvlan" || driver === "ipvlan" || undefined,
      mac,
      addresses: addresses.map(({ address }) => addressPart(address)),
    });
  });
  return { container: sandbox.containerId, netns: sandbox.key, endpoints: endpoints.slice(0, most.items) };
}

/** Looks up the owners of the traced packets' IP and MAC addresses in this node's records. */
function ownersOf(
  { controller, node }: TraceParts,
  addresses: readonly IpAddress[],
  sightings: readonly Sighting[],
): Owner[] {
  const macs = new Set(sightings.map(({ mac }) => mac));
  const ofNodes = node.records.nodes.flatMap(({ id, address, vtep, hostname: name }) => {
    const way = addresses.includes(address) ? node.wireguard.statusOf(id) : undefined;
    const wireguard = way && compact({ relay: way.relay?.hostname, isUp: way.isUp });
    return [...new Set([address, vtep])].map(
      (one): Owner => compact({ address: one, kind: "node", name, wireguard } as const),
    );
  });
  const ofServices = controller
    .services()
    .flatMap(({ name, vips }) => vips.map((address): Owner => ({ address, kind: "service", name })));
  const ofRemotes = controller.networks().flatMap(({ id, name: network }) =>
    controller.remotes(id).flatMap(({ names: [name], macAddress: mac, vtep, ...remote }) => {
      const hostname = node.questions.hostnameOf(remote.node);
      const kind = name === undefined ? "node" : "container";
      return remote.addresses.map(
        (address): Owner => ({ address, kind, name: name ?? hostname, node: hostname, network, mac, vtep }),
      );
    }),
  );
  return [...ofServices, ...ofRemotes, ...ofNodes]
    .filter(({ address, mac }) => addresses.includes(address) || (mac !== undefined && macs.has(mac)))
    .slice(0, 2 * most.items);
}

/** The proxy for a routing mesh port connects to the same port locally; see cnm/balancing/mesh.ts. */
function proxyTargetOf(parts: TraceParts, round: Round): NodeReport["proxyTarget"] {
  const { protocol, port, probes } = round;
  if (port === undefined) return undefined;
  const inMesh = probes[0] && meshProxyTarget(parts, round, probes[0].address);
  if (inMesh !== undefined) return { address: inMesh, port };
  const family = familyOf(probes[0]?.address ?? "");
  for (const sandbox of parts.controller.sandboxes()) {
    const binding = sandbox
      .ports()
      .find(
        (one) =>
          one.protocol === protocol &&
          one.hostPort === port &&
          (isUnspecified(one.hostAddress) || one.hostAddress === probes[0]?.address),
      );
    const own = binding && placeOf(parts, sandbox).endpoints.flatMap(({ addresses }) => addresses);
    const address = own?.find((one) => familyOf(one) === family) ?? own?.[0];
    if (binding !== undefined && address !== undefined) return { address, port: binding.port };
  }
  return undefined;
}

async function driftOf({ controller, clock }: TraceParts): Promise<NodeReport["drift"]> {
  const compared = controller.drift().catch(() => undefined); // `weft drift` shows the error
  const drifts = await within(clock, driftMs, compared);
  return drifts
    ?.slice(0, most.items)
    .map(({ identity, drift }) => ({ identity: identity.slice(-longestMessage), drift }));
}
