import type { HostNetworks } from "../../containers/networking/index.ts";
import {
  abortOnDispose,
  type Clock,
  type DaemonLog,
  deepEqual,
  type Id,
  type Job,
  type Jobs,
  KeyedLock,
  WeftError,
} from "../../core/index.ts";
import type { AppRecords, Controller } from "../../network/cnm/index.ts";
import type { Attachments } from "../attachments.ts";
import { EngineApi, type EngineEvent } from "../engine-api.ts";
import { engineMounts } from "../engine-mounts.ts";
import { EngineNames } from "../engine-names.ts";
import { describeContainer } from "./describe-container.ts";
import { DockerEndpoints } from "./docker-endpoints.ts";
import { DockerIpam } from "./docker-ipam.ts";
import { DockerNetworks } from "./docker-networks.ts";
import { pluginMethods } from "./docker-plugin.ts";
import { servePlugin } from "./plugin-server.ts";
import { driverName, listMembers, removeNetworks, syncNetworks } from "./sync-networks.ts";

export interface DockerEngineInit {
  readonly controller: Controller;
  readonly hostNetworks: Pick<HostNetworks, "createNetwork" | "removeNetwork">;
  readonly attachments: Attachments;
  readonly records: AppRecords;
  readonly clock: Clock;
  readonly jobs: Jobs;
  readonly log: DaemonLog;
  /** Plugin socket path. Defaults to the standard location (docs.docker.com/engine/extend/plugin_api). */
  readonly pluginSocket?: string;
}

/** Default socket of the Docker API. */
export const dockerSocket = "/var/run/docker.sock";

/** Delay before reconnecting to an unreachable Docker Engine. */
const reconnectMs = 1000;
/** Poll interval for changes to weft's networks, which other cluster nodes can also add or remove. */
const networksPollMs = 1000;
/** A catch-up inspects every container, so it backs off further than other jobs. */
const catchUpSchedule = { delayMs: 1000, maxDelayMs: 30_000 };

/**
 * Integration with the local Docker Engine. Serves weft's network and IPAM plugins and watches Docker events,
 * so that Docker containers can use weft networks.
 */
export class DockerEngine {
  readonly api: EngineApi;
  readonly #init: DockerEngineInit;
  readonly #networks: DockerNetworks;
  readonly #ipam: DockerIpam;
  readonly #endpoints: DockerEndpoints;
  readonly #names: EngineNames;
  readonly #lock = new KeyedLock();
  readonly #stop = new AbortController();
  readonly #jobs: Jobs;
  #closePlugin = async () => {};
  /** IDs of weft's networks as of the last sync. */
  #synced: readonly Id[] | undefined;
  /** Errors from the last sync, keyed by network name. */
  #missing: ReadonlyMap<string, string> = new Map();
  /** Whether an event may have been missed, or failed to be handled, since the last catch-up began. */
  #isBehind = false;

  constructor(init: DockerEngineInit, socketPath: string) {
    this.#init = init;
    this.api = new EngineApi(socketPath);
    this.#networks = new DockerNetworks(init);
    this.#names = new EngineNames(init.controller, (sandbox) => sandbox.info().handover === true);
    this.#jobs = init.jobs.group(this.#stop.signal, "docker");
    const shared = { ...init, networks: this.#networks, signal: this.#stop.signal };
    const onError = (error: unknown) => this.#report(error);
    this.#ipam = new DockerIpam({ ...shared, onError });
    const containerMounts = () => engineMounts(this.api);
    this.#endpoints = new DockerEndpoints({ ...shared, ipam: this.#ipam, containerMounts, onError });
  }

  /** Serves the plugin and watches Docker events until {@link close}. Throws SOCKET_IN_USE. */
  async start(): Promise<void> {
    const { pluginSocket = `/run/docker/plugins/${driverName}.sock` } = this.#init;
    this.#closePlugin = await servePlugin(
      pluginSocket,
      pluginMethods(this.#networks, this.#ipam, this.#endpoints),
    );
    this.#endpoints.resume();
    const events = this.#jobs.add("events");
    const catchUp = this.#jobs.add("containers", { cause: events });
    void catchUp.repeat(catchUpSchedule, async () => {
      if (this.#isBehind || catchUp.failure !== undefined) await this.#catchUp();
    });
    void events.repeat({ delayMs: reconnectMs, maxDelayMs: 2 * reconnectMs }, () =>
      this.#watchEvents(events, catchUp),
    );
    void this.#jobs
      .add("networks", { cause: events })
      .repeat({ delayMs: networksPollMs }, () => this.#pollNetworks());
  }

  /** An error message for each network that failed in the last sync. */
  get problems(): readonly string[] {
    return [...this.#missing.values()];
  }

  /** Reports containers with Docker endpoints unknown to weft, e.g. after a restore. Throws ENGINE. */
  async lostContainers(): Promise<readonly string[]> {
    // Containers can start and stop during the request, so count endpoints known either before or after it.
    const before = this.#endpoints.known();
    const members = await listMembers(this.api);
    const known = new Set<string>([...before, ...this.#endpoints.known()]);
    const names = new Set(members.filter(({ endpoint }) => !known.has(endpoint)).map(({ name }) => name));
    return [...names].map(
      (name) =>
        `container ${name} lost network connectivity because weft has no record of it. Run docker restart ${name}`,
    );
  }

  /** Syncs networks with Docker. Throws ENGINE if Docker is unreachable or a `needed` network fails. */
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

  /**
   * Removes weft's networks from Docker, stops watching it, and returns the removed names. Throws ENGINE if
   * any of them is in use.
   */
  removeNetworks(): Promise<readonly string[]> {
    return this.#lock.run("networks", async () => {
      const names = await removeNetworks({ api: this.api, networks: this.#networks });
      this.#stop.abort(); // or the destroy events would trigger a resync
      return names;
    });
  }

  async close(): Promise<void> {
    this.#stop.abort();
    await this.#closePlugin();
  }

  /** Watches Docker events, catching up on missed changes after each reconnect or failed event. */
  async #watchEvents(job: Job, catchUp: Job): Promise<void> {
    using attempt = abortOnDispose(this.#stop.signal); // otherwise each failure would leak a stream
    // Subscribe before listing, so that no event is missed.
    const events = await this.api.events(
      ["start", "die", "rename", "connect", "disconnect", "create", "destroy", "remove"],
      attempt.signal,
    );
    job.succeed();
    this.#isBehind = true;
    catchUp.wake();
    for await (const event of events)
      this.#handle(event).catch((error: unknown) => {
        this.#isBehind = true;
        this.#report(error);
      });
  }

  /** Reconciles all networks and containers with Docker. One failed inspect doesn't block the rest. Throws ENGINE. */
  async #catchUp(): Promise<void> {
    this.#isBehind = false;
    await this.sync();
    // Snapshot weft's endpoints before listing Docker's, so that a new one isn't mistaken for deleted.
    const joined = this.#endpoints.ids();
    const members = await listMembers(this.api);
    for (const id of joined)
      if (!members.some(({ endpoint }) => endpoint === id)) await this.#endpoints.delete(id);
    const errors: unknown[] = [];
    for (const container of new Set(members.map(({ container }) => container)))
      await this.#describe(container).catch((error: unknown) => errors.push(error));
    await this.#names.refresh(this.api);
    if (errors.length > 0) throw errors[0];
  }

  async #handle({ Type, Action, Actor: { ID, Attributes } }: EngineEvent): Promise<void> {
    const isWeftNetwork = Attributes.type === driverName;
    if (Type === "container" && (Action === "start" || Action === "rename")) await this.#describe(ID);
    // Non-weft networks matter too, because joining or leaving one can change whether the container is on
    // Docker's gateway bridge.
    if (Type === "network" && (Action === "connect" || Action === "disconnect"))
      await this.#describe(Attributes.container ?? "");
    // Removing any network may free a name that a weft network needs. Swarm's event for this is "remove".
    const isRemoval = Action === "destroy" || Action === "remove";
    if (Type === "network" && (isRemoval || (Action === "create" && isWeftNetwork))) await this.sync();
    await this.#names.refresh(this.api);
  }

  /**
   * Refreshes a container's metadata from Docker. Calls are serialized, so an old response can't overwrite a
   * newer one.
   */
  #describe(container: string): Promise<void> {
    return this.#lock.run(container, () => describeContainer(this.api, this.#init.attachments, container));
  }

  /** Syncs with Docker when weft networks are added or removed. */
  async #pollNetworks(): Promise<void> {
    if (this.#synced !== undefined && !deepEqual(this.#networkIds(), this.#synced)) await this.sync(); // #catchUp() does the first sync
  }

  #networkIds(): readonly Id[] {
    return this.#init.controller.networks().map(({ id }) => id);
  }

  #report(error: unknown): void {
    if (this.#stop.signal.aborted) return;
    this.#init.log.warn({ component: "docker", err: error }, "failed to sync with Docker");
  }
}
