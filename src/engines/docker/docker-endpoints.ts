import { basename } from "node:path";
import { Attach, type EndpointConfig } from "../../api/index.ts";
import type { Controller, Network, Sandbox } from "../../cnm/index.ts";
import {
  type Clock,
  compact,
  familyOf,
  type Id,
  type IpAddress,
  isIpv4,
  isIpv6,
  isWeftError,
  parseAddress,
  WeftError,
} from "../../core/index.ts";
import type { Attachments } from "../attachments.ts";
import type { DockerIpam } from "./docker-ipam.ts";
import type { DockerNetworks } from "./docker-networks.ts";
import { joinAnswer, prefixFor, publisherOf, refuseTwoPublishers } from "./join-answer.ts";
import { type EndpointRequest, type JoinRequest, portText, withoutLength } from "./messages.ts";

/** How often weft looks for a container's namespace and interfaces, in ms. Docker 27 and older do not say when they are there. */
const interfaceLookMs = 5;
/** For how long weft looks, in ms. */
const interfaceLimitMs = 120_000;

/** An endpoint that Docker has created. Its Join follows at once, so weft does not record it. */
interface CreatedEndpoint {
  readonly network: Network;
  readonly addresses: readonly IpAddress[];
  readonly macAddress: string | undefined;
  /** The user's beginning of the interface's name. */
  readonly prefix: string | undefined;
  readonly weftPublishes: boolean;
  /** The container's name, if its creator has told it. */
  readonly name: string | undefined;
}

/** The parts of the daemon that {@link DockerEndpoints} uses. */
export interface DockerEndpointsInit {
  readonly controller: Pick<Controller, "sandboxes">;
  readonly attachments: Attachments;
  readonly networks: Pick<DockerNetworks, "network">;
  readonly ipam: Pick<DockerIpam, "reserve" | "release">;
  readonly clock: Clock;
  /** Ends the looks for interfaces. */
  readonly signal: AbortSignal;
  /** Called for errors for which Docker does not wait. */
  readonly onError: (error: unknown) => void;
}

/** Returns the id by which weft knows a container of Docker. Docker tells plugins only the path of the container's namespace. */
export function containerOf(sandboxKey: string): string {
  return `docker-${basename(sandboxKey)}`;
}

/**
 * weft as Docker's network plugin, for endpoints. weft creates an endpoint's link and hands it to Docker. An endpoint has the same id
 * in both.
 */
export class DockerEndpoints {
  readonly #init: DockerEndpointsInit;
  readonly #created = new Map<Id, CreatedEndpoint>();

  constructor(init: DockerEndpointsInit) {
    this.#init = init;
  }

  /** Notes an endpoint, and answers its MAC address. Throws NETWORK_NOT_FOUND, INVALID_OPTION and ADDRESS_IN_USE. */
  async create({ NetworkID, EndpointID, Interface, Options: { ifname, ...wishes } }: EndpointRequest) {
    const { networks, ipam } = this.#init;
    const network = await networks.network(NetworkID);
    const prefix = ifname === undefined ? undefined : prefixFor(ifname);
    const addresses = [Interface.Address, Interface.AddressIPv6]
      .filter((address) => address !== "")
      .map((address) => parseAddress(withoutLength(address)));
    const chosen = Interface.MacAddress === "" ? undefined : Interface.MacAddress;
    let macAddress = chosen;
    // They are reserved already, unless they come from Docker's own IPAM driver.
    for (const address of addresses) {
      const reservation = await ipam.reserve(network, familyOf(address), address);
      macAddress ??= reservation.macAddress;
    }
    this.#created.set(EndpointID, { network, addresses, macAddress, prefix, ...wishes });
    // Docker refuses an answer about something that it has chosen itself.
    return { Interface: chosen === undefined ? { MacAddress: macAddress } : {} };
  }

  /** Connects a container, and answers with its link. Throws ENDPOINT_NOT_FOUND, INVALID_PORT, and the errors of an attachment. */
  async join({ EndpointID: id, SandboxKey, Options }: JoinRequest) {
    const { attachments, ipam } = this.#init;
    const created = this.#created.get(id);
    if (created === undefined)
      throw new WeftError(
        "ENDPOINT_NOT_FOUND",
        "weft has restarted while Docker connected the container: try again",
      );
    const { network, addresses } = created;
    const publisher = publisherOf(network, Options, created.weftPublishes);
    const Container = containerOf(SandboxKey);
    const request = Attach.parse({
      Container,
      Name: created.name ?? Container,
      Netns: SandboxKey,
      Endpoint: endpointConfig(created),
      Ports: publisher === "weft" ? Options.published.map(portText) : [],
    });
    refuseTwoPublishers(network, publisher, attachments.portsOf(Container));
    const handover = { ipv6Route: publisher === "docker" };
    const endpoint = await attachments.attach(request, { id, handover, onlyNamedAddresses: true });
    this.#created.delete(id);
    for (const address of addresses) await ipam.release(network, address);
    const sandbox = this.#sandboxWith(id);
    // Docker 28 has the namespace already. After an error here it deletes the endpoint, and the start fails.
    if (sandbox !== undefined && !(await sandbox.followEngine())) void this.#follow(sandbox);
    return joinAnswer(endpoint.record(), publisher, created.prefix);
  }

  /** Docker 28 asks for an endpoint's details after it has set up the interface, and holds the program back until the answer. */
  async info(id: Id) {
    await this.#sandboxWith(id)?.followEngine();
    return { Value: {} };
  }

  /** Docker now moves the link back to the host. The link has to stay for that, so the endpoint does too. */
  async leave(id: Id): Promise<void> {
    await this.#sandboxWith(id)?.releaseInterface(id);
  }

  async delete(id: Id): Promise<void> {
    const { attachments, ipam } = this.#init;
    const created = this.#created.get(id);
    this.#created.delete(id);
    if (created !== undefined)
      for (const address of created.addresses) await ipam.release(created.network, address);
    // A sandbox has no endpoint if the user has disconnected it by force. Nothing else would remove it.
    const sandboxes = this.#sandboxes().filter(
      (one) => one.endpoints().length === 0 || one.endpoints().some((endpoint) => endpoint.id === id),
    );
    for (const netns of sandboxes.map((one) => one.info().externalNetns ?? ""))
      await attachments.detach(containerOf(netns), (endpoint) => endpoint.id === id);
  }

  /** Returns the ids of the endpoints that Docker's containers have. */
  ids(): readonly Id[] {
    return this.#sandboxes().flatMap((sandbox) => sandbox.endpoints().map(({ id }) => id));
  }

  /** As {@link ids}, with the endpoints that Docker has created and not yet joined. */
  known(): readonly Id[] {
    return [...this.ids(), ...this.#created.keys()];
  }

  /** Goes on with the containers that were starting when weft ended. */
  resume(): void {
    for (const sandbox of this.#sandboxes())
      if (sandbox.endpoints().some((endpoint) => endpoint.record().join?.ifname === ""))
        void this.#follow(sandbox);
  }

  /** Looks at a sandbox until all its interfaces are there. Never rejects. */
  async #follow(sandbox: Sandbox): Promise<void> {
    const { clock, signal, onError } = this.#init;
    const end = clock.monotonic() + interfaceLimitMs;
    try {
      do {
        await clock.sleep(interfaceLookMs, signal);
        if (clock.monotonic() > end)
          throw new WeftError(
            "ENGINE",
            `Docker has not moved the links of ${sandbox.containerId} into its namespace`,
          );
      } while (!(await sandbox.followEngine()));
    } catch (error) {
      if (!signal.aborted && !isWeftError(error, "SANDBOX_NOT_FOUND")) onError(error); // the container may have ended
    }
  }

  #sandboxes(): readonly Sandbox[] {
    return this.#init.controller.sandboxes().filter((sandbox) => sandbox.info().handover === true);
  }

  #sandboxWith(endpoint: Id): Sandbox | undefined {
    return this.#sandboxes().find((sandbox) => sandbox.endpoints().some(({ id }) => id === endpoint));
  }
}

function endpointConfig({ network, addresses, macAddress }: CreatedEndpoint): EndpointConfig {
  return {
    Network: network.id,
    ...compact({
      IPv4Address: addresses.find(isIpv4),
      IPv6Address: addresses.find(isIpv6),
      MacAddress: macAddress,
    }),
  };
}
