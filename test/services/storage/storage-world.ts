// Runs the storage rules against a survey that the test describes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceRun, ServiceSpec } from "../../../src/api/index.ts";
import { programOf } from "../../../src/containers/index.ts";
import { stackLabel } from "../../../src/core/index.ts";
import type { SurveyedCopy } from "../../../src/services/model/protocol.ts";
import { anonymousTargets } from "../../../src/services/storage/mounts.ts";
import { storageTable } from "../../../src/services/storage/record.ts";
import type { StorageRequest } from "../../../src/services/storage/request.ts";
import { ServiceWorld } from "../manager/service-world.ts";
import { placementOf } from "../manager/stateful-world.ts";

const image = (Cmd: string, ...Volumes: string[]) => ({ Entrypoint: [], Cmd: [Cmd], Volumes });
/** No other image can be read. */
const images = new Map([
  ["postgres", image("serve", "/data")],
  ["postgres:16", image("serve", "/data")],
  ["postgres:18", image("serve", "/pg")],
  ["postgres:typo", image("serve", "/data")],
  ["postgis", image("serve", "/data")],
  ["web", image("httpd")],
  ["backup", image("watch")],
  ["spring", image("java", "/tmp")],
]);

export const owned = (Source = "data", Target = "/data") => ({
  Type: "volume",
  Source,
  Target,
  Volume: { Labels: { [stackLabel]: "app" } },
});
export const external = { Type: "volume", Source: "data", Target: "/data" };
export const hostPath = (Source = "/srv/data") => ({ Type: "bind", Source, Target: "/data" });
export const on = (number: number) => ({ Constraints: [`node.hostname==host${number}`] });

/** Settings of a service, which by default runs `postgres` on the volume `data`. */
export interface Definition extends Record<string, unknown> {
  readonly Image?: string;
  readonly Args?: readonly string[];
  readonly Mounts?: readonly object[];
}

export function specOf(
  Name: string,
  { Image = "postgres", Args, Mounts = [owned()], ...fields }: Definition,
) {
  return ServiceSpec.parse({ Name, Container: { Command: { Image, Args, Mounts } }, ...fields });
}

export class StorageWorld extends ServiceWorld {
  /** Applies to the following commands. */
  abandonsData = false;
  /** Whether tasks put a file in their anonymous volumes. */
  fillsAnonymous = false;
  /** What the nodes have, by `NUMBER SOURCE`. */
  readonly #copies = new Map<string, SurveyedCopy>();

  static async create(nodes = 2): Promise<StorageWorld> {
    const world = new StorageWorld();
    for (let i = 0; i < nodes; i++) await world.addNode();
    world.anonymousOf = ({ container: { Command }, spec }) => {
      const targets = anonymousTargets(Command.Mounts, images.get(Command.Image ?? "")?.Volumes);
      if (!spec.keepsVolumes || targets.length === 0) return undefined;
      return targets.map((Target) => ({ Target, HasFiles: world.fillsAnonymous }));
    };
    world.backingOf = (node, source) =>
      world.#copies.get(`${world.nodes.findIndex(({ id }) => id === node) + 1} ${source}`)?.Backing;
    return world;
  }

  /** Puts data on a node. */
  has(Source: string, fields: Partial<SurveyedCopy> = {}, node = 1): this {
    const kind = Source.startsWith("/")
      ? ({ Backing: Source.startsWith("/nfs/") ? "network" : "directory" } as const)
      : ({ Backing: "local", Engine: "weft", RunsImages: true } as const);
    this.#copies.set(`${node} ${Source}`, { Source, IsEmpty: false, Writers: [], ...kind, ...fields });
    return this;
  }

  /** Starts a container that is not a task on the first node. */
  runs(Image: string, command: string, source = "data"): this {
    const program = programOf({ Image, Rootfs: "", Args: command.split(" ") });
    return this.has(source, { Writers: [{ name: "old", program }] });
  }

  /** Formats the records, such as `data@1 current app_db.1`. A former user is in parentheses. */
  get records(): string {
    const lines = storageTable.list(this.store).map(({ source, node, state, users }) => {
      const names = users.map(({ service, slot, isFormer }) =>
        isFormer ? `(${service}.${slot})` : `${service}.${slot}`,
      );
      return [`${source}@${node.hostname.slice("host".length)}`, state, ...names.sort()].join(" ");
    });
    return lines.sort().join(", ");
  }

  deploy(file: Readonly<Record<string, Definition>>, { name = "app", prune = false } = {}): Promise<unknown> {
    const services = Object.entries(file).map(([key, fields]) => specOf(`${name}_${key}`, fields));
    return this.#settle(this.services.deploy({ name, networks: [], services, prune }, this.survey));
  }

  create(name: string, fields: Definition = {}): Promise<unknown> {
    return this.#settle(
      this.services.create(specOf(name, { Mounts: [external], ...fields }), [], this.survey),
    );
  }

  update(name: string, fields: object): Promise<unknown> {
    const { spec, version } = this.services.find(name);
    const changed = ServiceSpec.parse({ ...spec, ...fields });
    return this.#settle(this.services.update(name, changed, version, [], this.survey));
  }

  runOnce(name: string, request = {}): Promise<unknown> {
    return this.#settle(this.services.createOneOff(name, ServiceRun.parse(request), this.survey));
  }

  restart(name: string): Promise<unknown> {
    return this.#settle(this.services.restart(name, this.survey));
  }

  rollBack(name: string): Promise<unknown> {
    return this.#settle(this.services.rollBack(name, this.survey));
  }

  remove(name: string): Promise<unknown> {
    return this.#settle(this.services.remove(name));
  }

  get survey(): StorageRequest {
    const responses = this.nodes.map(({ id: node, hostname }, at) => {
      const failure = this.silent.has(node) || this.statuses.has(node) ? "it is down" : undefined;
      const own = [...this.#copies].filter(([key]) => key.startsWith(`${at + 1} `) && !failure);
      return {
        node,
        hostname,
        failure,
        items: own.map(([, copy]) => ({ Kind: "storage" as const, ...copy })),
      };
    });
    return { responses, images, abandonsData: this.abandonsData };
  }

  async #settle(change: Promise<unknown>): Promise<void> {
    await change;
    await this.run(10_000);
  }
}

export type Step = (world: StorageWorld) => unknown;

export const accepted = /^accepted/;

/** Returns a step that runs with `--abandon-data`. */
export const forced =
  (step: Step): Step =>
  async (world) => {
    world.abandonsData = true;
    try {
      await step(world);
    } finally {
      world.abandonsData = false;
    }
  };

/**
 * Adds a test for each case, whose last step is the command under test. The pattern must match that step's error,
 * or else `accepted: PLACEMENT`. A refusal must change nothing.
 */
export function testCases(cases: Readonly<Record<string, readonly [RegExp, ...Step[]]>>, nodes = 2): void {
  for (const [what, [expected, ...steps]] of Object.entries(cases))
    test(`${expected.source.startsWith(accepted.source) ? "accepts" : "refuses"} ${what}`, async () => {
      const world = await StorageWorld.create(nodes);
      for (const step of steps.slice(0, -1)) await step(world);
      const before = JSON.stringify([...world.store.range("")]);
      let outcome: string;
      try {
        await steps.at(-1)?.(world);
        outcome = `accepted: ${placementOf(world)}`;
      } catch (error) {
        assert.equal(JSON.stringify([...world.store.range("")]), before, String(error));
        outcome = String(error);
      }
      assert.match(outcome, expected);
    });
}
