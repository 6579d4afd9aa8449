import { defaultTimes } from "../../../../src/cluster/manager/node-status.ts";
import { Goodbye, Heartbeat } from "../../../../src/cluster/protocol.ts";
import type { Exchange, MemoryHost } from "../memory-cluster.ts";
import type { Scene } from "./scene.ts";

const { heartbeatTimeout, restartGrace } = defaultTimes;
/** The managers probe twice a second, and the schedule looks four times a second. So they differ by up to this time, in ms. */
const blurMs = 1000;
const never = Number.NEGATIVE_INFINITY;

/** When something last happened to a host, in ms since 1970. */
interface Signs {
  /** A manager with a quorum got a heartbeat. */
  heard: number;
  /** It was in its grace: it answered all managers, and its daemon ran or had said goodbye. */
  excused: number;
  /** The managers had the right to give it up. */
  lost: number;
  /** The run of its daemon that has said goodbye, until another run speaks. */
  awayRun?: string | undefined;
}

/** Knows from the wires and the hosts' power when the managers had the right to give a host up. It never asks a manager. */
export class Silences {
  readonly #scene: Scene;
  readonly #signs = new Map<MemoryHost, Signs>();
  /** When no manager could last decide, and when the only manager last heard nobody. */
  #headless = never;
  #alone = never;
  /** When a manager last reached any other host. */
  #company = never;

  constructor(scene: Scene) {
    this.#scene = scene;
    scene.cluster.exchanges.subscribe((exchange) => this.#listen(exchange));
    // The schedule does not look while a daemon stops. A manager that shuts down still judges for some seconds.
    const keepLooking = () => {
      this.look();
      scene.cluster.time.after(blurMs / 4, keepLooking);
    };
    keepLooking();
  }

  /** Whether a host was lost at any time since `time`, in ms since 1970. The word of a manager that was cut off alone does not count. */
  wasLost(host: MemoryHost, time: number): boolean {
    return this.#of(host).lost >= time;
  }

  /** Whether the only manager heard nobody at any time since `time`. */
  wasAlone(time: number): boolean {
    return this.#alone >= time;
  }

  /** Notes the state of the wires and the hosts now. */
  look(): void {
    const { cluster, hosts, managers, deciding, now } = this.#scene;
    if (deciding.length === 0) this.#headless = now;
    for (const host of hosts) {
      const signs = this.#of(host);
      const reaches = ({ address }: MemoryHost) => !cluster.isCut(host.address, address);
      if (deciding.every(reaches) && (host.isUp || signs.awayRun !== undefined)) signs.excused = now;
    }
    const workers = hosts.slice(1).map((host) => this.#of(host));
    if (managers.length === 1 && workers.every(({ heard }) => now - heard >= heartbeatTimeout / 2 - blurMs))
      this.#alone = now;
    if (
      deciding.some((one) => hosts.some((host) => host !== one && !cluster.isCut(one.address, host.address)))
    )
      this.#company = now;
    if (now - this.#company > heartbeatTimeout / 2 + blurMs) return;
    for (const host of hosts) if (this.#isLost(host, now)) this.#of(host).lost = now;
  }

  #isLost(host: MemoryHost, now: number): boolean {
    const { heard, excused } = this.#of(host);
    if (now - Math.max(heard, this.#headless) < heartbeatTimeout - blurMs) return false;
    if (now - heard >= restartGrace - blurMs) return true;
    return now - excused >= heartbeatTimeout - blurMs;
  }

  #listen({ caller, manager, operation, body }: Exchange): void {
    const signs = this.#of(caller);
    if (operation === "POST /v1/goodbye") {
      const { Reason, Run } = Goodbye.parse(body);
      signs.awayRun = Reason === "restart" ? Run : undefined;
    }
    if (operation !== "POST /v1/heartbeat" || !this.#scene.deciding.includes(manager)) return;
    signs.heard = this.#scene.now;
    if (signs.awayRun !== undefined && Heartbeat.parse(body).Run !== signs.awayRun) signs.awayRun = undefined;
  }

  #of(host: MemoryHost): Signs {
    const { now } = this.#scene;
    const signs = this.#signs.get(host) ?? { heard: now, excused: now, lost: never };
    this.#signs.set(host, signs);
    return signs;
  }
}
