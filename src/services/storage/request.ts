// What the storage rules are given, and where they note their results.

import type { MountSubstitute } from "../../api/index.ts";
import type { NodeRecord } from "../../cluster/index.ts";
import { type Id, WeftError } from "../../core/index.ts";
import type { ImageConfig } from "../model/protocol.ts";
import type { ServiceRecord, TaskRecord } from "../model/records.ts";
import type { Service } from "./mounts.ts";
import type { StorageView } from "./pins.ts";
import { StorageMap, type StorageRecord } from "./record.ts";
import { imageIn, type Survey } from "./survey.ts";

/** What a request brings to the rules, apart from its services. */
export interface StorageRequest extends Survey {
  /** Whether the user allowed replicas to start without their data. */
  readonly abandonsData?: boolean | undefined;
  /** Passes whatever depends on an image that can't be read. A dry run hasn't built or shipped its images. */
  readonly mayLackImages?: boolean | undefined;
  /** For a deploy, the relative mounts that became uploads or volumes. */
  readonly substitutes?: readonly MountSubstitute[];
}

export type RequestedService = Service & Pick<ServiceRecord, "oneOff" | "statedReplicas">;

/** How a request changes the cluster's services. */
export interface ServiceChanges {
  readonly before: readonly RequestedService[];
  /** All services once the request is complete, including the later steps of a deploy. */
  readonly after: readonly RequestedService[];
  /** The names of the services that the request applies, changed or not. */
  readonly requested: readonly string[];
  /** Whether the request states a whole service, as a file or `service create` does, rather than adjusting one. */
  readonly isDefinition: boolean;
  /** For a deploy, the stack and the names of the services in its file. */
  readonly file?: { readonly stack: string; readonly services: readonly string[] } | undefined;
}

export interface NodeFacts {
  readonly node: NodeRecord;
  readonly isReady: boolean;
  readonly tasks: number;
}

export interface StorageFacts extends StorageRequest, ServiceChanges {
  readonly records: readonly StorageRecord[];
  readonly nodes: readonly NodeFacts[];
  /** Returns a service's tasks, oldest first. */
  readonly tasksOf: (service: Id) => readonly TaskRecord[];
  /** Whether a node has the ports, memory and CPUs for one more task of a service. */
  readonly hasRoom: (service: Service, node: NodeRecord) => boolean;
  /** In Unix ms. */
  readonly now: number;
}

/** A reason to refuse a request. */
export interface StorageProblem {
  /** Unset if it concerns the whole request. */
  readonly service?: string;
  readonly error: WeftError;
}

/** One run of the rules. */
export class Check implements StorageView {
  readonly facts: StorageFacts;
  readonly storage: StorageMap;
  readonly nodes: readonly NodeRecord[];
  readonly requested: readonly RequestedService[];
  readonly problems: StorageProblem[] = [];
  /** Describes the data that only `--abandon-data` may leave behind. */
  readonly leftBehind = new Set<string>();
  /** The tasks that run somewhere other than their storage. */
  readonly misplaced: TaskRecord[] = [];
  /** The images that a rule has asked for, but the survey lacks. */
  readonly missingImages = new Map<string, Service>();
  readonly #services: ReadonlyMap<string, Service>;
  readonly #nodes: ReadonlyMap<Id, NodeRecord>;

  constructor(facts: StorageFacts) {
    this.facts = facts;
    this.storage = new StorageMap(facts.records);
    this.nodes = facts.nodes.map(({ node }) => node);
    this.requested = facts.after.filter(({ spec }) => facts.requested.includes(spec.Name));
    this.#services = new Map(facts.after.map((service) => [service.spec.Name, service]));
    this.#nodes = new Map(this.nodes.map((node) => [node.id, node]));
  }

  serviceNamed(name: string): Service | undefined {
    return this.#services.get(name);
  }

  node(id: Id): NodeRecord | undefined {
    return this.#nodes.get(id);
  }

  /** Returns a service as it was before the request. */
  previous({ spec }: Service): RequestedService | undefined {
    return this.facts.before.find((one) => one.spec.Name === spec.Name);
  }

  refuse({ spec }: Service, code: WeftError["code"], message: string): void {
    const isKnown = this.problems.some(
      ({ service, error }) => service === spec.Name && error.message === message,
    );
    if (!isKnown) this.problems.push({ service: spec.Name, error: new WeftError(code, message) });
  }

  /** Returns the configuration of a service's image, or undefined if it can't be read. */
  imageOf(service: Service): ImageConfig | undefined {
    const { Image } = service.spec.Container.Command;
    if (Image === undefined) return { Entrypoint: [], Cmd: [], Volumes: [] };
    const found = imageIn(this.facts, Image);
    if (found === undefined) this.missingImages.set(Image, service);
    return found;
  }

  /** Like {@link imageOf}, but refuses the request on behalf of `asking` if the image can't be read. */
  requireImage(asking: Service, service = asking): ImageConfig | undefined {
    const config = this.imageOf(service);
    const { Image = "" } = service.spec.Container.Command;
    if (config === undefined && !this.facts.mayLackImages)
      this.refuse(
        asking,
        "IMAGE_UNAVAILABLE",
        `cannot tell whether the change is safe for its data, because image ${Image} is on no node and can't be read from its registry. Check its name and your login, or pull it on any node`,
      );
    return config;
  }
}
