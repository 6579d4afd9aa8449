import assert from "node:assert/strict";
import { RecordChanges } from "../../../../src/cluster/protocol.ts";
import type { TaskRecord, TaskTemplate } from "../../../../src/services/records.ts";
import type { MemoryHost } from "../memory-cluster.ts";
import { readSecret, secretPrefix } from "./ordered-service.ts";
import type { Scene } from "./scene.ts";

/**
 * The invariant that a task's variables reach only nodes with such a task, which fulfil the constraints that the schedule gave.
 * It reads everything that the managers answer, the hosts' stores, and their containers.
 */
export class Secrets {
  readonly #scene: Scene;
  /** The host that was the first to see each task. */
  readonly #hosts = new Map<string, MemoryHost>();
  /** The templates of the tasks that each host has got, by its name and their ids. */
  readonly #templates = new Set<string>();
  readonly #leaks: string[] = [];

  constructor(scene: Scene) {
    this.#scene = scene;
    scene.cluster.exchanges.subscribe(({ caller, operation, answer }) => {
      const values =
        operation === "POST /v1/records" ? Object.values(RecordChanges.parse(answer).Records) : [answer];
      for (const value of values) this.#noteTask(caller, value);
      for (const value of values) this.#inspect(caller, value, "an answer of a manager");
    });
  }

  /** Throws if a secret has gone astray. */
  check(): void {
    if (this.#leaks.length > 0) assert.fail(this.#leaks[0]);
  }

  /** Looks into all stores and containers, which takes some time. Throws as {@link check} does. */
  search(): void {
    for (const host of this.#scene.hosts) {
      const isManager = this.#scene.managers.includes(host);
      for (const { key, value } of host.store.range(""))
        if (!isManager || !key.startsWith("manager")) this.#inspect(host, value, `its record ${key}`);
      for (const { task, env } of host.containers.history) this.#see(host, task, env, "a container");
    }
    this.check();
  }

  #inspect(host: MemoryHost, value: unknown, where: string): void {
    if (JSON.stringify(value)?.includes(secretPrefix) !== true) return;
    const { id, container } = value as Partial<TaskTemplate>; // the next line finds out whether it is one
    if (container === undefined || !this.#templates.has(`${host.name} ${id}`))
      this.#leaks.push(`${host.name} has a secret in ${where}, and that is no template of its own tasks`);
    else this.#see(host, `${host.name} ${id}`, container.Command.Env, where);
  }

  #noteTask(host: MemoryHost, value: unknown): void {
    const { node, spec } = (value ?? {}) as Partial<TaskRecord>; // the next line finds out whether it is one
    const template = spec?.template;
    if (template !== undefined && node === this.#scene.idOf(host))
      this.#templates.add(`${host.name} ${template}`);
  }

  #see(host: MemoryHost, task: string, env: readonly string[], where: string): void {
    const { name } = readSecret(env);
    const first = this.#hosts.get(task) ?? host;
    this.#hosts.set(task, first);
    if (first !== host) this.#leaks.push(`${host.name} has a task of ${first.name} in ${where}`);
    if (!this.#scene.services.some(({ kind }) => kind.name === name && kind.hosts.includes(host)))
      this.#leaks.push(`${host.name} has the secret of ${name} in ${where}, against its constraints`);
  }
}
