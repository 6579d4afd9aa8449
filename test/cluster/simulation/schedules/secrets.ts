import assert from "node:assert/strict";
import { RecordChanges } from "../../../../src/cluster/protocol.ts";
import type { TaskRecord, TaskTemplate } from "../../../../src/services/model/records.ts";
import type { MemoryHost } from "../memory-cluster.ts";
import type { Fixture } from "./fixture.ts";
import { readSecret, secretPrefix } from "./service-model.ts";

/**
 * Invariant: a task's environment reaches only nodes that are assigned the task and satisfy its constraints.
 * Inspects all manager responses, host stores and containers.
 */
export class Secrets {
  readonly #fixture: Fixture;
  /** The first host to see each task. */
  readonly #hosts = new Map<string, MemoryHost>();
  /** The task templates assigned to each host, as "HOST TEMPLATE_ID". */
  readonly #templates = new Set<string>();
  readonly #leaks: string[] = [];

  constructor(fixture: Fixture) {
    this.#fixture = fixture;
    fixture.cluster.exchanges.subscribe(({ caller, operation, response }) => {
      const values =
        operation === "records" ? Object.values(RecordChanges.parse(response).Records) : [response];
      for (const value of values) this.#noteTask(caller, value);
      for (const value of values) this.#inspect(caller, value, "a manager response");
    });
  }

  /** Throws if a secret has leaked. */
  check(): void {
    if (this.#leaks.length > 0) assert.fail(this.#leaks[0]);
  }

  /** Scans all stores and containers (slow), then calls {@link check}. */
  search(): void {
    for (const host of this.#fixture.hosts) {
      const isManager = this.#fixture.managers.includes(host);
      for (const { key, value } of host.store.range(""))
        if (!isManager || !key.startsWith("manager")) this.#inspect(host, value, `its record ${key}`);
      for (const { task, env } of host.containers.history) this.#see(host, task, env, "a container");
    }
    this.check();
  }

  #inspect(host: MemoryHost, value: unknown, where: string): void {
    if (JSON.stringify(value)?.includes(secretPrefix) !== true) return;
    const { id, container } = value as Partial<TaskTemplate>; // checked below
    if (container === undefined || !this.#templates.has(`${host.name} ${id}`))
      this.#leaks.push(`${host.name} has a secret in ${where}, outside its own task templates`);
    else this.#see(host, `${host.name} ${id}`, container.Command.Env, where);
  }

  #noteTask(host: MemoryHost, value: unknown): void {
    const { node, spec } = (value ?? {}) as Partial<TaskRecord>; // checked below
    const template = spec?.template;
    if (template !== undefined && node === this.#fixture.idOf(host))
      this.#templates.add(`${host.name} ${template}`);
  }

  #see(host: MemoryHost, task: string, env: readonly string[], where: string): void {
    const { name } = readSecret(env);
    const first = this.#hosts.get(task) ?? host;
    this.#hosts.set(task, first);
    if (first !== host) this.#leaks.push(`${host.name} has a task of ${first.name} in ${where}`);
    if (!this.#fixture.services.some(({ kind }) => kind.name === name && kind.hosts.includes(host)))
      this.#leaks.push(`${host.name} has the secret of ${name} in ${where}, against its constraints`);
  }
}
