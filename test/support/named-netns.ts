import { inNetnsAt } from "../../src/linux/kernel/index.ts";

export interface NamedNetns {
  readonly name: string;
  readonly path: string;
  /** Runs `work` synchronously with the current thread inside the namespace. */
  run<T>(work: () => T): T;
}

export function namedNetns(name: string, path: string): NamedNetns {
  return { name, path, run: (work) => inNetnsAt(path, work) };
}
