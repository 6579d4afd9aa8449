import { inNetnsAt } from "../src/kernel/index.ts";

/** A network namespace with a display name. */
export interface Place {
  readonly name: string;
  readonly path: string;
  /** Runs `work` synchronously with the current thread inside the namespace. */
  run<T>(work: () => T): T;
}

export function placeAt(name: string, path: string): Place {
  return { name, path, run: (work) => inNetnsAt(path, work) };
}
