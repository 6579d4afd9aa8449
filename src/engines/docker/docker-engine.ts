import type { Controller, OwnRecords } from "../../cnm/index.ts";
import type { DaemonLog } from "../../core/index.ts";
import {
  type Clock,
  deepEqual,
  type Id,
  type Job,
  type Jobs,
  KeyedLock,
  WeftError,
} from "../../core/index.ts";
import type { HostNetworks } from "../../networks/index.ts";
import type { Attachments } from "../attachments.ts";
import { EngineApi, type EngineEvent } from "../engine-api.ts";
import { describeContainer } from "./describe-container.ts";
import { DockerEndpoints } from "./docker-endpoints.ts";
import { DockerIpam } from "./docker-ipam.ts";
import { DockerNetworks } from "./docker-networks.ts";
import { pluginMethods } from "./docker-plugin.ts";
import { servePlugin } from "./plugin-server.ts";
import { driverName, listMembers, removeNetworks, syncNetworks } from "./sync-networks.ts";

/** The parts of the daemon that {@link DockerEngine} uses. */
export interface DockerEngineInit {
  readonly controller: Controller;
  readonly hostNetworks: Pick<HostNetworks, "createNetwork" | "removeNetwork">;
  readonly attachments: Attachments;
  readonly records: OwnRecords;
  readonly clock: Clock;
  readonly jobs: Jobs;
  readonly log: DaemonLog;
  /** Where Docker looks for weft's plugin. Default: its usual place (docs.docker.com/engine/extend/plugin_api). */
  readonly pluginSocket?: string;
}

/** How long weft waits until it asks again an Engine that does not answer, in ms. */
const reconnectMs = 1000;
/** How often weft looks whether its own networks have changed, in ms. They also come and go by other nodes of a cluster. */
const networksLookMs = 1000;

/**
 * A Docker Engine on this host whose containers can use weft's networks. weft is Docker's plugin for networks and addresses, and
 * follows the Engine's events.
 */
export class DockerEngine {
  readonly api: EngineApi;
  readonly #init: DockerEngineInit;
  readonly #networks: DockerNetworks;
  readonly #ipam: DockerIpam;
  readonly #endpoints: DockerEndpoints;
  readonly #lock = new KeyedLock();
  readonly #stop = new AbortController();
  readonly #jobs: Jobs;
  #closePlugin = async () => {};
  /** The ids of weft's networks at the last sync. */
  #synced: readonly Id[] | undefined;
  /** Why networks were missing after the last sync, by their names. */
  #missing: ReadonlyMap<string, string> = new Map();

  constructor(init: DockerEngineInit, socketPath: string) {
    this.#init = init;
    this.api = new EngineApi(socketPath);
    this.#networks = new DockerNetworks(init);
    this.#jobs = init.jobs.group(this.#stop.signal, "docker");
    const shared = { ...init, networks: this.#networks, signal: this.#stop.signal };
    const onError = (error: unknown) => this.#report(error);
    this.#ipam = new DockerIpam({ ...shared, onError });
    this.#endpoints = new DockerEndpoints({ ...shared, ipam: this.#ipam, onError });
  }

  /** Serves the plugin, and follows the Engine until {@link close}. Throws SOCKET_IN_USE. */
  async start(): Promise<void> {
    const { pluginSocket = `/run/docker/plugins/${driverName}.sock` } = this.#init;
    this.#closePlugin = await servePlugin(
      pluginSocket,
      pluginMethods(this.#networks, this.#ipam, this.#endpoints),
    );
    this.#endpoints.resume();
    const events = this.#jobs.add("events");
    void events.repeat({ pauseMs: reconnectMs, longestPauseMs: 2 * reconnectMs }, () =>
      this.#followEvents(events),
    );
    void this.#jobs
      .add("networks", { cause: events })
      .repeat({ pauseMs: networksLookMs }, () => this.#followNetworks());
  }

  /** Says which networks Docker or weft lacked after the last sync, and why. */
  get problems(): readonly string[] {
    return [...this.#missing.values()];
  }

  /** Names the containers that have an endpoint in Docker and none in weft, as after a restore of weft's store. Throws ENGINE. */
  async lostContainers(): Promise<readonly string[]> {
    // Containers come and go while Docker answers, so an endpoint counts if weft has it before or after.
    const before = this.#endpoints.known();
    const members = await listMembers(this.api);
    const known = new Set<string>([...before, ...this.#endpoints.known()]);
    const names = new Set(members.filter(({ endpoint }) => !known.has(endpoint)).map(({ name }) => name));
    return [...names].map(
      (name) =>
        `container ${name} has lost its network, because weft has no record of it: run docker restart ${name}`,
    );
  }

  /** Makes the Engine's networks match weft's. Throws ENGINE if the Engine does not answer, or refuses one of the networks `needed`. */
  async sync(needed: readonly string[] = []): Promise<void> {
    await this.#lock.run("networks", async () => {
      if (this.#stop.signal.aborted) return;
      const ids = this.#networkIds();
      const missing = await syncNetworks({ ...this.#init, networks: this.#networks, api: this.api });
      for (const problem of missing.values())
        if (!this.problems.includes(problem)) this.#init.log.warn({ component: "docker" }, problem);
      this.#missing = missing;
      this.#synced = ids;
    });
    const [problem] = needed.flatMap((name) => this.#missing.get(name) ?? []);
    if (problem !== undefined) throw new WeftError("ENGINE", problem);
  }

  /** Removes weft's networks from the Engine, and returns their names. Stops following it. Throws ENGINE while containers use them. */
  removeNetworks(): Promise<readonly string[]> {
    return this.#lock.run("networks", async () => {
      const names = await removeNetworks({ api: this.api, networks: this.#networks });
      this.#stop.abort(); // the Engine's events of the removal would bring the networks back
      return names;
    });
  }

  async close(): Promise<void> {
    this.#stop.abort();
    await this.#closePlugin();
  }

  /** Follows the Engine's events. After each start of the Engine, finds out what has changed meanwhile. */
  async #followEvents(job: Job): Promise<void> {
    const { signal } = this.#stop;
    const turn = new AbortController();
    const endTurn = () => turn.abort();
    signal.addEventListener("abort", endTurn);
    try {
      // The stream begins before the lists are read, so that nothing is missed.
      const events = await this.api.events(
        ["start", "rename", "connect", "disconnect", "create", "destroy"],
        turn.signal,
      );
      await this.#catchUp();
      job.succeed();
      for await (const event of events) this.#handle(event).catch((error: unknown) => this.#report(error));
    } finally {
      signal.removeEventListener("abort", endTurn);
      endTurn(); // otherwise each failure would leave a stream open
    }
  }

  /** Makes up for what happened while weft or Docker was not there, because Docker says nothing twice. Throws ENGINE. */
  async #catchUp(): Promise<void> {
    await this.sync();
    // Docker lists an endpoint before it sends Join. So a later list has each of these, unless Docker has deleted it.
    const joined = this.#endpoints.ids();
    const members = await listMembers(this.api);
    for (const id of joined)
      if (!members.some(({ endpoint }) => endpoint === id)) await this.#endpoints.delete(id);
    for (const container of new Set(members.map(({ container }) => container)))
      await this.#describe(container).catch((error: unknown) => this.#report(error));
  }

  async #handle({ Type, Action, Actor: { ID, Attributes } }: EngineEvent): Promise<void> {
    const isWefts = Attributes.type === driverName;
    if (Type === "container" && (Action === "start" || Action === "rename")) await this.#describe(ID);
    // Also another network may give the container a port on Docker's gateway bridge, or take it away.
    if (Type === "network" && (Action === "connect" || Action === "disconnect"))
      await this.#describe(Attributes.container ?? "");
    // The end of any network may free a name that weft waits for.
    if (Type === "network" && (Action === "destroy" || (Action === "create" && isWefts))) await this.sync();
  }

  /** One at a time for each container, so that an old answer cannot replace a newer one. */
  #describe(container: string): Promise<void> {
    return this.#lock.run(container, () => describeContainer(this.api, this.#init.attachments, container));
  }

  /** Tells the Engine of new networks of weft, and of removed ones. */
  async #followNetworks(): Promise<void> {
    if (this.#synced !== undefined && !deepEqual(this.#networkIds(), this.#synced)) await this.sync(); // #catchUp() makes the first sync
  }

  #networkIds(): readonly Id[] {
    return this.#init.controller.networks().map(({ id }) => id);
  }

  #report(error: unknown): void {
    if (this.#stop.signal.aborted) return;
    this.#init.log.warn({ component: "docker", err: error }, "weft cannot follow what Docker does");
  }
}
