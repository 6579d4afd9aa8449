import { KeyedLock, messageOf } from "../../core/index.ts";
import { DockerEndpoints, type DockerEndpointsInit } from "./docker-endpoints.ts";
import { DockerNetworks, type DockerNetworksInit, driverName } from "./docker-networks.ts";
import { EngineApi, type EngineEvent } from "./engine-api.ts";
import {
  AddressRequest,
  EndpointMessage,
  EndpointRequest,
  JoinRequest,
  NetworkMessage,
  NetworkRequest,
  PoolRequest,
} from "./messages.ts";
import { method, servePlugin } from "./plugin-server.ts";

/** The parts of the daemon that {@link DockerEngine} uses. */
export type DockerEngineInit = Omit<DockerEndpointsInit & DockerNetworksInit, "api" | "networks">;

/** Where Docker looks for plugins (docs.docker.com/engine/extend/plugin_api). */
const pluginSocket = `/run/docker/plugins/${driverName}.sock`;
/** How long weft waits until it asks again an Engine that does not answer, in ms. */
const retryMs = 1000;

/**
 * A Docker Engine on this host whose containers can use weft's networks. weft is Docker's plugin for networks and addresses, and
 * follows the Engine's events.
 */
export class DockerEngine {
  readonly #init: DockerEngineInit;
  readonly #api: EngineApi;
  readonly #networks: DockerNetworks;
  readonly #endpoints: DockerEndpoints;
  readonly #lock = new KeyedLock();
  readonly #stop = new AbortController();
  /** The ids of weft's networks when the Engine last had all of them. */
  #told = "";
  #closePlugin = async () => {};

  constructor(init: DockerEngineInit, socketPath: string) {
    this.#init = init;
    this.#api = new EngineApi(socketPath);
    this.#networks = new DockerNetworks({ ...init, api: this.#api });
    this.#endpoints = new DockerEndpoints({ ...init, api: this.#api, networks: this.#networks });
  }

  /** Serves the plugin, and follows the Engine until {@link close}. Throws SOCKET_IN_USE. */
  async start(): Promise<void> {
    this.#closePlugin = await servePlugin(pluginSocket, this.#methods());
    void this.#follow();
    void this.#followNetworks();
  }

  /** Makes the Engine's networks match weft's. Throws ENGINE if the Engine does not answer. */
  sync(): Promise<void> {
    return this.#lock.run("sync", async () => {
      if (!this.#stop.signal.aborted) await this.#networks.sync();
    });
  }

  /** Removes weft's networks from the Engine, and stops following it. Throws ENGINE while containers use them. */
  removeNetworks(): Promise<void> {
    return this.#lock.run("sync", async () => {
      await this.#networks.removeAll();
      this.#stop.abort(); // the Engine's events of the removal would bring the networks back
    });
  }

  async close(): Promise<void> {
    this.#stop.abort();
    await this.#closePlugin();
  }

  #methods() {
    const [networks, endpoints] = [this.#networks, this.#endpoints];
    return {
      "Plugin.Activate": method(NetworkMessage.partial(), () => ({
        Implements: ["NetworkDriver", "IpamDriver"],
      })),
      "NetworkDriver.GetCapabilities": method(NetworkMessage.partial(), () => ({
        Scope: "local",
        ConnectivityScope: "local",
      })),
      "NetworkDriver.CreateNetwork": method(NetworkRequest, (one) => networks.create(one)),
      "NetworkDriver.DeleteNetwork": method(NetworkMessage, ({ NetworkID }) => networks.remove(NetworkID)),
      "NetworkDriver.CreateEndpoint": method(EndpointRequest, (one) => endpoints.create(one)),
      "NetworkDriver.DeleteEndpoint": method(EndpointMessage, (one) => endpoints.delete(one)),
      "NetworkDriver.EndpointOperInfo": method(EndpointMessage, () => ({ Value: {} })),
      "NetworkDriver.Join": method(JoinRequest, (one) => endpoints.join(one)),
      "NetworkDriver.Leave": method(EndpointMessage, (one) => endpoints.leave(one)),
      // The MAC address tells which requests for addresses belong together.
      "IpamDriver.GetCapabilities": method(NetworkMessage.partial(), () => ({ RequiresMACAddress: true })),
      "IpamDriver.GetDefaultAddressSpaces": method(NetworkMessage.partial(), () => ({
        LocalDefaultAddressSpace: driverName,
        GlobalDefaultAddressSpace: driverName,
      })),
      "IpamDriver.RequestPool": method(PoolRequest, (one) => networks.requestPool(one)),
      "IpamDriver.RequestAddress": method(AddressRequest, (one) => endpoints.requestAddress(one)),
      "IpamDriver.ReleaseAddress": method(AddressRequest, (one) => endpoints.releaseAddress(one)),
    };
  }

  /** Follows the Engine's events. After each start of the Engine, finds out what has changed meanwhile. */
  async #follow(): Promise<void> {
    const { signal } = this.#stop;
    let isSilent = false;
    while (!signal.aborted) {
      const turn = new AbortController();
      const endTurn = () => turn.abort();
      signal.addEventListener("abort", endTurn);
      try {
        const events = this.#api.events(turn.signal)[Symbol.asyncIterator]();
        const first = events.next(); // the stream begins before the lists are read, so that nothing is missed
        first.catch(() => {}); // it is awaited below
        await this.#catchUp(turn.signal);
        isSilent = false;
        for (let one = await first; one.done !== true; one = await events.next()) void this.#heed(one.value);
      } catch (error) {
        if (!isSilent && !signal.aborted) this.#report(error);
        isSilent = true;
      } finally {
        signal.removeEventListener("abort", endTurn);
        endTurn(); // otherwise each failure would leave a stream open
      }
      await this.#init.clock.sleep(retryMs, signal).catch(() => {}); // close() ends the wait
    }
  }

  async #catchUp(signal: AbortSignal): Promise<void> {
    // A network that Docker refuses must not stop the work for the others. #followNetworks() reports it and tries again.
    await this.sync().catch(() => {
      this.#told = "";
    });
    await this.#endpoints.catchUp();
    this.#endpoints.freeAbandoned(signal).catch((error: unknown) => {
      if (!signal.aborted) this.#report(error);
    });
  }

  async #heed({ Type, Action, Actor }: EngineEvent): Promise<void> {
    try {
      if (Type === "container" && (Action === "start" || Action === "rename"))
        await this.#endpoints.learnNames(Actor.ID);
      if (Type === "network" && Action === "connect" && Actor.Attributes.type === driverName)
        await this.#endpoints.learnNames(Actor.Attributes.container ?? "");
      if (Type === "network" && Action === "create" && Actor.Attributes.type === driverName)
        await this.#networks.network(Actor.ID);
      if (Type === "network" && Action === "destroy" && Actor.Attributes.type === driverName)
        await this.sync();
    } catch (error) {
      this.#report(error);
    }
  }

  /** Tells the Engine of new networks of weft, and of removed ones. Networks also come and go by other nodes of a cluster. */
  async #followNetworks(): Promise<void> {
    const { clock, controller } = this.#init;
    const { signal } = this.#stop;
    let reported = "";
    while (!signal.aborted) {
      const now = controller
        .networks()
        .map(({ id }) => id)
        .join(" ");
      if (now !== this.#told)
        await this.sync().then(
          () => {
            this.#told = now;
            reported = "";
          },
          (error: unknown) => {
            if (messageOf(error) !== reported && !signal.aborted) this.#report(error);
            reported = messageOf(error);
          },
        );
      await clock.sleep(retryMs, signal).catch(() => {}); // close() ends the wait
    }
  }

  #report(error: unknown): void {
    this.#init.log.warn({ component: "docker", err: error }, "Docker's networks may not match weft's yet");
  }
}
